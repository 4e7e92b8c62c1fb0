// application.py for Node, which has no limit on concurrent requests. It knows only the faults, not the situations.
const fs = require("fs");

function decide(path, number) {
  const condition = JSON.parse(fs.readFileSync(process.env.CONDITION));
  if (path === "/health") return [condition.health, 0];
  fs.appendFileSync(process.env.ARRIVALS, `${number} ${process.argv[2]}\n`);
  if (path === "/bad") return [500, 0];
  if (path === "/long") return [200, 3];
  if (Math.random() < condition.error_share) return [condition.error, 0];
  const slowdown = 1 + 4.9 * Math.max(0, condition.cold_until - Date.now() / 1000);
  return [200, condition.seconds * slowdown * (0.5 + Math.random())];
}

require("http")
  .createServer((request, response) => {
    const [path, number = ""] = request.url.split("?");
    const [status, seconds] = decide(path, number);
    setTimeout(() => response.writeHead(status, { "Content-Length": 0 }).end(), 1000 * seconds);
  })
  .listen(Number(process.argv[2]), "127.0.0.1");
