<?php
// application.py for php-fpm, behind an nginx that serves the files.

function decide(string $path, string $number): array
{
    $condition = json_decode(file_get_contents($_SERVER["CONDITION"]), true);
    if ($path === "/health") return [$condition["health"], 0];
    file_put_contents($_SERVER["ARRIVALS"], "$number {$_SERVER["SERVER_PORT"]}\n", FILE_APPEND);
    $fixed = ["/bad" => [500, 0], "/long" => [200, 3], "/report" => [200, 7], "/cron" => [200, 40]];
    if (isset($fixed[$path])) return $fixed[$path];
    if (lcg_value() < $condition["error_share"]) return [$condition["error"], $condition["error_seconds"]];
    if ($condition["fixed_seconds"]) return [200, $condition["fixed_seconds"]];
    $slowdown = 1 + 4.9 * max(0, $condition["cold_until"] - microtime(true));
    if (str_starts_with($path, "/cached/") && !file_exists($entry = $_SERVER["ROOT"] . $path)) {
        touch($entry);
        $slowdown *= 12;
    }
    return [200, $condition["seconds"] * $slowdown * (0.5 + lcg_value())];
}

[$status, $seconds] = decide($_SERVER["DOCUMENT_URI"], $_SERVER["QUERY_STRING"] ?? "");
usleep((int) (1e6 * $seconds));
http_response_code($status);
header("Content-Length: 0");
