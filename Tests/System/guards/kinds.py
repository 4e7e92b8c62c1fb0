"""Kinds of servers that say how they read a request: each answers with the path and the fields that its programs get."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

# A WSGI and an ASGI program; the latter sees fields as they came.
PYTHON = """
import json, sys

def fields(environ):
    return {k[5:]: v for k, v in environ.items() if k.startswith("HTTP_")}

def wsgi(environ, start_response):
    # WSGI hands over bytes as characters.
    path = environ.get("PATH_INFO", "").encode("latin-1").decode("utf-8", "replace")
    body = json.dumps({"paths": {"PATH_INFO": path}, "fields": fields(environ)}).encode()
    start_response("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    return [body]

async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    while (await receive()).get("more_body"):
        pass
    # Trailers are there only now, where a server puts them with the head's fields.
    fields = {n.decode().upper().replace("-", "_"): v.decode() for n, v in scope["headers"]}
    body = json.dumps({"paths": {"path": scope["path"]}, "fields": fields}).encode()
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", str(len(body)).encode())]})
    await send({"type": "http.response.body", "body": body})

if __name__ == "__main__":
    from socketserver import ThreadingMixIn
    from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

    class Quiet(WSGIRequestHandler):
        def log_message(self, *_):
            pass

    class Server(ThreadingMixIn, WSGIServer):
        daemon_threads = True

    make_server("127.0.0.1", int(sys.argv[1]), wsgi, Server, Quiet).serve_forever()
"""

# Python's own server for scripts: what runs is decided by the path.
CGI = """
import http.server, os, sys

os.chdir(os.path.dirname(os.path.abspath(__file__)))

class Handler(http.server.CGIHTTPRequestHandler):
    def log_message(self, *_):
        pass

http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""

SCRIPT = """#!/usr/bin/env python3
import json, os
paths = {"the script": os.environ["SCRIPT_NAME"] + os.environ.get("PATH_INFO", "")}
fields = {k[5:]: v for k, v in os.environ.items() if k.startswith("HTTP_")}
print("Content-Type: application/json", end="\\r\\n\\r\\n")
print(json.dumps({"paths": paths, "fields": fields}))
"""

NODE = """
require("http").createServer((request, response) => {
    request.resume();
    request.on("end", () => {
        const fields = {};
        for (const [name, value] of [...Object.entries(request.headers), ...Object.entries(request.trailers)])
            fields[name.toUpperCase().replace(/-/g, "_")] = String(value);
        const paths = { "request.url": request.url.split("?")[0] };
        try { paths["new URL(request.url, …)"] = new URL(request.url, "http://localhost").pathname; } catch {}
        response.end(JSON.stringify({ paths, fields }));
    });
}).listen(Number(process.argv[2]), "127.0.0.1");
"""

PHP = """<?php
$fields = [];
foreach ($_SERVER as $name => $value) if (str_starts_with($name, "HTTP_")) $fields[substr($name, 5)] = $value;
$paths = ["REQUEST_URI" => explode("?", $_SERVER["REQUEST_URI"])[0]];
if (isset($_SERVER["PATH_INFO"])) $paths["PATH_INFO"] = $_SERVER["PATH_INFO"];
$parsed = parse_url($_SERVER["REQUEST_URI"], PHP_URL_PATH);
if (is_string($parsed)) $paths["parse_url"] = $parsed;
header("Content-Type: application/json");
echo json_encode(["paths" => $paths, "fields" => $fields], JSON_INVALID_UTF8_SUBSTITUTE | JSON_FORCE_OBJECT);
"""

NGINX = """
daemon off; error_log stderr crit; pid {folder}/nginx.pid; worker_processes 1;
events {{}}
http {{
    access_log off; client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
    uwsgi_temp_path {folder}; scgi_temp_path {folder};
    map $uri $shown {{ default $uri; }}
    server {{
        listen 127.0.0.1:{port}; default_type text/plain;
        location / {{ return 200 "$shown"; }}
    }}
}}
"""

APACHE = """
ServerRoot {folder}
Listen 127.0.0.1:{port}
ServerName localhost
PidFile {folder}/apache.pid
ErrorLog {folder}/apache.log
LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so
LoadModule authz_core_module {modules}/mod_authz_core.so
LoadModule alias_module {modules}/mod_alias.so
LoadModule cgi_module {modules}/mod_cgi.so
KeepAlive Off
ScriptAlias / {folder}/show/
<Directory {folder}>
    Require all granted
</Directory>
"""

JSP = """<%@ page contentType="application/json" import="java.util.*" %><%
StringBuilder fields = new StringBuilder();
for (String name : Collections.list(request.getHeaderNames())) {
    if (fields.length() > 0) fields.append(",");
    fields.append("\\"" + name.toUpperCase().replace('-', '_') + "\\":\\"" + request.getHeader(name).replace("\\"", "") + "\\"");
}
String path = request.getServletPath() + (request.getPathInfo() == null ? "" : request.getPathInfo());
path = path.replace("\\\\", "\\\\\\\\").replace("\\"", "\\\\\\"");
%>{"paths": {"getServletPath + getPathInfo": "<%= path %>"}, "fields": {<%= fields %>}}"""

WEB = """<web-app xmlns="https://jakarta.ee/xml/ns/jakartaee" version="6.0">
<servlet><servlet-name>show</servlet-name><jsp-file>/show.jsp</jsp-file></servlet>
<servlet-mapping><servlet-name>show</servlet-name><url-pattern>/*</url-pattern></servlet-mapping>
</web-app>
"""

TOMCAT = """<Server port="-1"><Service name="c"><Connector address="127.0.0.1" port="{port}"/>
<Engine name="c" defaultHost="localhost"><Host name="localhost" appBase="webapps"/></Engine></Service></Server>
"""

NET = """<Project Sdk="Microsoft.NET.Sdk.Web"><PropertyGroup><TargetFramework>net{version}</TargetFramework>
<UseAppHost>false</UseAppHost><ImplicitUsings>enable</ImplicitUsings></PropertyGroup></Project>
"""

PROGRAM = """
var app = WebApplication.CreateBuilder(args).Build();
app.Run(async context => {
    await context.Request.Body.CopyToAsync(Stream.Null);
    var fields = context.Request.Headers.ToDictionary(f => f.Key.ToUpperInvariant().Replace('-', '_'), f => f.Value.ToString());
    if (context.Request.SupportsTrailers())
        foreach (var name in context.Request.GetDeclaredTrailers()) fields[name] = context.Request.GetTrailer(name).ToString();
    await context.Response.WriteAsJsonAsync(new {
        paths = new Dictionary<string, string?> { ["Request.Path"] = context.Request.Path.Value }, fields });
});
app.Run($"http://127.0.0.1:{args[0]}");
"""


@dataclass(frozen=True)
class Kind:
    """A kind of server. `start` writes its files into a folder and says what to run; an empty list when it can't be run here."""

    name: str
    needs: str
    start: Callable[[Path, int], list[str]]
    # What stands before every path.
    prefix: str = ""
    # Each request starts a process.
    is_slow: bool = False


def scripts(folder: Path) -> None:
    folder.mkdir()
    for name in ("admin", "public", "x", "x.php"):
        (folder / name).write_text(SCRIPT)
        (folder / name).chmod(0o755)


def python(*command: str) -> Callable[[Path, int], list[str]]:
    """A server of PyPI with the program above."""

    def start(folder: Path, port: int) -> list[str]:
        (folder / "show.py").write_text(PYTHON)
        return [word.replace("PORT", str(port)).replace("FOLDER", str(folder)) for word in command]

    return start


def cgi(folder: Path, port: int) -> list[str]:
    (folder / "serve.py").write_text(CGI)
    scripts(folder / "cgi-bin")
    return [sys.executable, str(folder / "serve.py"), str(port)]


def node(folder: Path, port: int) -> list[str]:
    (folder / "show.js").write_text(NODE)
    return ["node", str(folder / "show.js"), str(port)]


def php(folder: Path, port: int) -> list[str]:
    (folder / "show.php").write_text(PHP)
    return ["php", "-S", f"127.0.0.1:{port}", str(folder / "show.php")]


def nginx(folder: Path, port: int) -> list[str]:
    (folder / "nginx.conf").write_text(NGINX.format(folder=folder, port=port))
    return ["nginx", "-p", str(folder), "-c", str(folder / "nginx.conf")]


def apache(folder: Path, port: int) -> list[str]:
    modules = "/usr/lib/apache2/modules"
    scripts(folder / "show")
    (folder / "apache.conf").write_text(APACHE.format(folder=folder, port=port, modules=modules))
    return ["apache2", "-X", "-f", str(folder / "apache.conf")]


def tomcat(folder: Path, port: int) -> list[str]:
    home = Path("/usr/share/tomcat10")
    for name in ("conf", "logs", "temp", "work", "webapps/ROOT/WEB-INF"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    (folder / "conf" / "server.xml").write_text(TOMCAT.format(port=port))
    shutil.copy(home / "skel" / "conf" / "web.xml", folder / "conf" / "web.xml")
    (folder / "webapps/ROOT/show.jsp").write_text(JSP)
    (folder / "webapps/ROOT/WEB-INF/web.xml").write_text(WEB)
    return ["env", f"CATALINA_BASE={folder}", f"CATALINA_HOME={home}", str(home / "bin" / "catalina.sh"), "run"]


def kestrel(folder: Path, port: int) -> list[str]:
    version = subprocess.run(["dotnet", "--version"], capture_output=True, text=True, check=True).stdout
    (folder / "show.csproj").write_text(NET.format(version=".".join(version.split(".")[:2])))
    (folder / "Program.cs").write_text(PROGRAM)
    built = subprocess.run(
        ["dotnet", "build", "-o", str(folder / "out"), str(folder)], capture_output=True, text=True, check=False
    )
    return ["dotnet", str(folder / "out" / "show.dll"), str(port)] if built.returncode == 0 else []


KINDS = [
    Kind("CGI", "python3", cgi, prefix="/cgi-bin", is_slow=True),
    Kind("wsgiref", "python3", python("python3", "FOLDER/show.py", "PORT")),
    Kind("gunicorn", "gunicorn", python("gunicorn", "-b", "127.0.0.1:PORT", "show:wsgi")),
    Kind("waitress", "waitress-serve", python("waitress-serve", "--listen=127.0.0.1:PORT", "show:wsgi")),
    Kind("uvicorn", "uvicorn", python("uvicorn", "--port", "PORT", "--log-level", "error", "show:asgi")),
    Kind("nginx", "nginx", nginx),
    Kind("Apache", "apache2", apache, is_slow=True),
    Kind("PHP", "php", php),
    Kind("Node", "node", node),
    Kind("Tomcat", "/usr/share/tomcat10/bin/catalina.sh", tomcat),
    Kind(".NET", "dotnet", kestrel),
]


def reading(body: bytes) -> tuple[dict[str, str], dict[str, str]]:
    """What a server said: its paths and its fields. nginx has no programs, so it says the path alone."""
    try:
        said = json.loads(body)
    except ValueError:
        return {"$uri": body.decode("utf-8", "replace")}, {}
    return said["paths"], said["fields"]
