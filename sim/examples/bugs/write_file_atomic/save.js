const writeFileAtomic = require("write-file-atomic");

writeFileAtomic.sync("settings.json", JSON.stringify({ theme: "dark" }));
