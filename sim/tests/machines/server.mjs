// Keeps the values of PUT in memory, and returns them for GET.
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { availableParallelism, hostname, userInfo } from "node:os";
import { buffer } from "node:stream/consumers";

const values = new Map();
createServer(async (request, response) => {
  if (request.method === "PUT") {
    values.set(request.url, await buffer(request));
    response.end();
  } else {
    response.statusCode = values.has(request.url) ? 200 : 404;
    response.end(values.get(request.url));
  }
}).listen(8080);
console.log(new Date().toLocaleString(), hostname(), userInfo().username, availableParallelism());
console.log("mappings", hash("sha1", readFileSync("/proc/self/maps")));
