// PageRequests: the status page's recent requests and top lists. The node renders only empty tables, so the page contains
// no client data. The script fills them from `/admin/requests`, which needs credentials, and inserts all values as text.

enum PageRequests {
    private static let rowsMax = 50
    private static let topRowsMax = 5

    static func write(to page: inout HTMLWriter) {
        page.raw(
            "<section id=\"requests\"><h2>Requests <small>all nodes, latest first, \(HTMLWriter.zone)</small></h2>")
        page.raw("<noscript>This list needs JavaScript. <code>triad requests</code> shows it too.</noscript>")
        page.raw(form + "<p id=\"requests-note\" role=\"status\"></p>")
        page.raw(
            "<div id=\"recent\" class=\"rows\" tabindex=\"0\" role=\"group\" aria-label=\"Recent requests\" hidden>")
        let titles = [
            ("time", ""), ("node", ""), ("client", ""), ("request", "wide"), ("status", ""), ("took", "n"),
            ("attempts", ""), ("cause", "wide"),
        ]
        page.table("Recent requests", titles) { _ in }
        page.raw("</div><div id=\"busiest\" hidden><h2>Busiest <small></small></h2>")
        for name in ["client", "path", "host", "agent"] {
            page.open("div", ["data-top": name])
            let titles = [(name, "wide"), ("count", "n"), ("share", "n"), ("failures", "n"), ("mean time", "n")]
            page.table("Busiest \(name)s", titles) { _ in }
            page.close("div")
        }
        page.raw("</div></section>")
    }

    private static let form = """
        <form id="query" class="act"><label><input name="failed" type="checkbox"> Only failed</label>\
        <label>Slower than <input name="slow" type="number" min="1"> ms</label>\
        <label>Backend <input name="backend"></label><label>Request ID <input name="request"></label>\
        <button>Show latest</button></form>
        """

    /// Continues `PageScript`, whose functions it uses.
    static let script = #"""
        /* Strings become text nodes. Control characters are replaced, because they could reorder the text around them. */
        function element(tag, properties, ...children) {
          const made = Object.assign(document.createElement(tag), properties);
          made.append(...children.map(child => child instanceof Node ? child : String(child).replace(/[\p{Cc}\p{Cf}]/gu, "\uFFFD")));
          return made;
        }
        function fillTable(container, rows) {
          const columns = container.querySelectorAll("thead th");
          container.querySelector("tbody").replaceChildren(...rows.map(row => element("tr", { role: "row" }, ...row.map((content, index) => {
            const cell = element("td", { role: "cell", className: columns[index].className }, ...[content].flat());
            cell.dataset.t = columns[index].textContent;
            return cell;
          }))));
          container.hidden = rows.length === 0;
        }
        const duration = ms => ms < 1000 ? `${Math.round(ms)}ms` : `${(ms / 1000).toFixed(1)}s`;
        function requestRow(record) {
          const time = element("time", { dateTime: record.time });
          const isToday = new Date(record.time).toDateString() === new Date().toDateString();
          time.dataset.format = isToday ? "seconds" : "date";
          const line = record.method ? `${record.method} ${record.host ?? ""}${record.target ?? ""}` : `connection to ${record.host ?? record.frontend}`;
          const details = Object.entries({ ID: record.requestId, frontend: record.frontend, agent: record.userAgent, referer: record.referer })
            .filter(([, value]) => value).map(([name, value]) => element("small", {}, `${name}: ${value}`));
          const attempts = (record.attempts ?? []).map(({ server, ms, cause }) =>
            element("small", {}, `${server} ${duration(ms)}${cause ? ` ${cause}` : ""}`));
          const isFailed = record.cause || record.status >= 500;
          return [
            time, record.node, record.client, element("details", {}, element("summary", {}, line), ...details),
            element("span", { className: isFailed ? "mark down" : "mark" }, record.status ?? (record.waiting ? "waiting" : "none")),
            duration(record.ms.total), attempts, record.causeText || (isFailed ? record.cause ?? "the server sent this status" : []),
          ];
        }
        const topRow = ({ value, requests, share, failures, meanMs }) =>
          [value || "–", requests, `${(100 * share).toFixed(1)}%`, failures, duration(meanMs)];

        /* Without a token, the browser sends the password of status.user. */
        async function queryRequests(query, token) {
          const headers = { "Content-Type": "application/json", ...(token && { "Authorization": `Bearer ${token}` }) };
          const response = await request("admin/requests", { method: "POST", headers, body: JSON.stringify(query) });
          if (response.status === 401) sessionStorage.removeItem("triad-token");
          const result = await response.json();
          if (!result.ok) throw new Error(result.text);
          return result;
        }
        /* The lists change only on request, so that rows don't move while the operator reads them. The latest call wins. */
        let latestLoad = 0;
        async function loadRequests(token) {
          const load = ++latestLoad, { failed, slow, backend, request: id } = byId("query").elements;
          const tables = [...byId("busiest").querySelectorAll("[data-top]")];
          const filters = { failed: failed.checked, slowMs: Number(slow.value), backend: backend.value.trim(), id: id.value.trim() };
          const queries = [
            { ...Object.fromEntries(Object.entries(filters).filter(([, value]) => value)), limit: \#(rowsMax) },
            ...tables.map(table => ({ top: table.dataset.top, limit: \#(topRowsMax) })),
          ];
          byId("requests-note").textContent = "Loading…";
          try {
            const results = [];
            for (const query of queries) if (load === latestLoad) results.push(await queryRequests(query, token));
            if (load === latestLoad) showRequests(results, tables);
            return { ok: true, text: "done" };
          } catch ({ message }) {
            if (load === latestLoad) {
              byId("recent").hidden = true;
              byId("busiest").hidden = true;
              byId("requests-note").textContent = `The requests can't be shown: ${message}`;
            }
            return { ok: false, text: message };
          }
        }
        function showRequests(results, tables) {
          const [{ requests, omitted }, ...tops] = results;
          fillTable(byId("recent"), requests.map(requestRow).reverse());
          localize(byId("requests"));
          tables.forEach((table, index) => fillTable(table, tops[index].top.map(topRow)));
          byId("busiest").hidden = tops[0].total === 0;
          byId("busiest").querySelector("small").textContent = `of all requests in the last ${Math.ceil(tops[0].seconds / 60)} min`;
          const missing = new Map(results.flatMap(result => result.missing).map(({ node, text }) => [node, text]));
          const count = omitted ? `the latest ${requests.length} of ${requests.length + omitted}` : requests.length || "none";
          byId("requests-note").replaceChildren(`Matching requests at ${localTime(new Date(), "seconds")}: ${count}.`,
            ...results.flatMap(result => result.notes ?? []).map(note => ` ${note}.`),
            ...[...missing].map(([node, text]) => element("span", { className: "failed" }, ` ${node} is missing: ${text}.`)));
        }

        const isSignedIn = () => document.body.dataset.signedIn || sessionStorage.getItem("triad-token");
        function refreshRequests() {
          if (isSignedIn()) loadRequests(sessionStorage.getItem("triad-token"));
          else ask({ act: "requests" }, "Sign in");
        }
        document.addEventListener("submit", event => {
          if (event.target.id !== "query") return;
          event.preventDefault();
          refreshRequests();
        });
        document.addEventListener("click", event => {
          const { target } = event;
          if (target.hash !== "#requests") return;
          /* The browser's own jump would come later, and take the focus from the dialog. */
          event.preventDefault();
          byId("requests").scrollIntoView();
          const query = byId("query");
          query.reset();
          query.elements.failed.checked = "failed" in target.dataset;
          query.elements.backend.value = target.dataset.backend ?? "";
          query.querySelector("button").focus();
          refreshRequests();
        });
        if (byId("requests") && isSignedIn()) refreshRequests();
        """#
}
