// A key-value store on NeDB that rewrites its file before responding to a PUT. Until 1.4.0 NeDB wrote and renamed the
// file without fsync, so a power loss could lose all data. Since 1.5.0 it fsyncs the file and its directory.

const http = require("http");
const util = require("util");

// NeDB calls these, which Node.js has since removed.
util.isDate = util.types.isDate;
util.isRegExp = util.types.isRegExp;

const Datastore = require("nedb");

const store = new Datastore({ filename: "/data/store.db", autoload: true });

function put(key, value, done) {
    store.update({ _id: key }, { _id: key, value }, { upsert: true }, (error) => {
        if (error) return done(500);
        store.persistence.compactDatafile();
        store.count({}, () => done(200)); // NeDB runs operations in order, so the file is written by then.
    });
}

function get(key, done) {
    store.findOne({ _id: key }, (error, found) => (found ? done(200, found.value) : done(error ? 500 : 404)));
}

http.createServer((request, response) => {
    const answer = (status, body = "") => {
        response.writeHead(status, { "Content-Length": Buffer.byteLength(body) });
        response.end(body);
    };
    let value = "";
    request.on("data", (part) => (value += part));
    request.on("end", () => (request.method === "PUT" ? put(request.url, value, answer) : get(request.url, answer)));
}).listen(8080);
