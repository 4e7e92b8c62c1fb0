// PageRequests: the status page's recent requests and top lists. The node renders only empty tables, so the page contains
// no client data. The script fills them from `/admin/requests`, which needs credentials, and inserts all values as text.

enum PageRequests {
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
}
