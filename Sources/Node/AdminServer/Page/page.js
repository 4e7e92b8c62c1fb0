// The status page's script. Without it the page is complete and reloads every two seconds. With it the node
// pushes a new `main` every second and after every event, and the admin buttons work.
//
// The node renders all content but the lists of requests. The script morphs the old DOM into the new one, which preserves focus,
// selection and a screen reader's position. The token is kept in the tab's sessionStorage and is sent only to this
// node, in a header that no other site can make a browser send.

"use strict";
const byId = id => document.getElementById(id);
/* fetch refuses a relative URL if the page's own has a password. */
const request = (path, options) => fetch(new URL(path, location.origin + location.pathname), options);
document.documentElement.classList.add("live");

/* Updates `old` to match `fresh`: attributes, then children. Keeps as many children as possible and never moves one,
   because a moved element loses the focus. Lists that the script fills and open details are left alone. */
function morph(old, fresh) {
  if (["found", "banned", "requests"].includes(old.id)) return;
  if (old.open) fresh.setAttribute("open", "");
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const now = [...old.childNodes];
  const wanted = [...fresh.childNodes];
  const kinds = now.map(kind);
  const wantedKinds = wanted.map(kind);
  const staying = common(kinds, wantedKinds);
  for (let i = 0, j = 0; i < now.length || j < wanted.length; ) {
    if (i < now.length && j < wanted.length && kinds[i] === wantedKinds[j]) {
      if (now[i].nodeType === Node.ELEMENT_NODE) morph(now[i], wanted[j]);
      else if (now[i].data !== wanted[j].data) now[i].data = wanted[j].data;
      i++;
      j++;
    } else if (i < now.length && (j === wanted.length || staying[i + 1][j] > staying[i][j + 1])) now[i++].remove();
    else old.insertBefore(wanted[j++], now[i] ?? null);
  }
}

const kind = node => `${node.nodeName}#${node.id}`;
/* [i][j]: the length of the longest common subsequence of `now` from i on and `wanted` from j on. */
function common(now, wanted) {
  const lengths = Array.from({ length: now.length + 1 }, () => new Uint16Array(wanted.length + 1));
  for (let i = now.length - 1; i >= 0; i--)
    for (let j = wanted.length - 1; j >= 0; j--)
      lengths[i][j] = now[i] === wanted[j] ? lengths[i + 1][j + 1] + 1 : Math.max(lengths[i + 1][j], lengths[i][j + 1]);
  return lengths;
}

/* Converts times to the browser's time zone. The tooltip keeps UTC, which the logs use. */
function localTime(date, format) {
  const text = new Date(date - date.getTimezoneOffset() * 60000).toISOString().replace("T", " ");
  return text.slice(format === "date" ? 0 : 11, format === "milliseconds" ? 23 : 19);
}

function localize(root) {
  for (const time of root.querySelectorAll("time")) {
    time.textContent = localTime(new Date(time.dateTime), time.dataset.format);
    time.title = time.dateTime;
  }
  for (const zone of root.querySelectorAll(".zone")) {
    /* A date may be from before a change to or from daylight saving time. */
    const offset = new Date(zone.previousElementSibling?.dateTime ?? Date.now()).getTimezoneOffset();
    const span = new Date(Math.abs(offset) * 60000).toISOString().slice(11, 16);
    zone.textContent = offset ? `UTC${offset < 0 ? "+" : "−"}${span}` : "UTC";
  }
}

localize(document);

/* Applies the node's updates, and warns when they stop. A slow browser skips to the latest one. */
let heard = performance.now();
let source;
let destination;
let pending;
function connect() {
  source?.close();
  pending = null;
  source = new EventSource(`live${location.search}`);
  source.addEventListener("main", ({ data }) => {
    if (!pending) setTimeout(update);
    pending = data;
  });
}

connect();
function update() {
  if (!pending) return;
  heard = performance.now();
  const fresh = new DOMParser().parseFromString(pending, "text/html").querySelector("main");
  const held = document.activeElement;
  pending = null;
  localize(fresh);
  filter(fresh);
  morph(document.querySelector("main"), fresh);
  /* The focused button's row moved to or from the top of the table. */
  if (!held.isConnected && held.dataset.server)
    document
      .querySelector(`[data-act="${held.dataset.act}"][data-server="${CSS.escape(held.dataset.server)}"]`)
      ?.focus({ preventScroll: true });
  const reached = destination && byId(destination);
  reached?.scrollIntoView({ block: "nearest" });
  (reached?.querySelector(".fold") ?? reached)?.focus({ preventScroll: true });
  destination = null;
}

setInterval(() => {
  const seconds = Math.round((performance.now() - heard) / 1000);
  const stale = byId("stale");
  stale.hidden = seconds < 3;
  document.documentElement.classList.toggle("old", seconds >= 3);
  const text = `No update from this node for ${seconds}s. The data below is stale.`;
  if (!stale.hidden && stale.textContent !== text) stale.textContent = text;
  document.title = (stale.hidden ? "" : "⚠ stale: ") + document.querySelector("main").dataset.title;
}, 500);

/* Opens and folds backends. The open ones are in the URL, so they survive a reload and can be shared. */
function setOpen(name, isOpen) {
  const others = (new URLSearchParams(location.search).get("open") ?? "").split(",").filter(one => one && one !== name);
  const names = others.concat(isOpen ? [name] : []).slice(-Number(document.body.dataset.openedMax));
  history.replaceState(
    null,
    "",
    Object.assign(new URL(document.URL), { search: names.length ? `open=${names}` : "", hash: "" }),
  );
  connect();
}

document.addEventListener("click", event => {
  const control = event.target.closest("a, button[data-server]");
  if (!control || !document.querySelector(".folding") || event.ctrlKey || event.metaKey) return;
  const id = control.hash?.slice(1) || control.closest("[id^=backend-]")?.id;
  const name = id?.match(/^(?:backend|server)-([^/]+)/)?.[1];
  if (!name) return;
  event.preventDefault();
  /* A button opens its backend too, or the backend would fold as soon as the action has fixed it. */
  if (control.href) destination = `backend-${name}`;
  setOpen(name, !control.matches(".fold"));
});

/* Shows the values and events of the chart's step under the pointer or finger. */
function showReading({ target, clientX }) {
  const chart = target.closest?.(".charts svg");
  const reading = byId("reading");
  reading.hidden = !chart;
  if (!chart) return;
  const box = chart.getBoundingClientRect();
  const { dataset } = chart.closest(".charts");
  const steps = dataset.steps.split("|");
  const index = Math.max(0, Math.min(steps.length - 1, Math.trunc(((clientX - box.left) / box.width) * steps.length)));
  const start = new Date(Number(dataset.start) + index * Number(document.body.dataset.stepMs));
  reading.textContent = `${localTime(start, "seconds")}\n${steps[index].replaceAll(" – ", "\n")}`;
  const { offsetWidth: width, offsetHeight: height } = reading;
  reading.style.left = `${Math.max(0, Math.min(clientX - width / 2, document.body.clientWidth - width))}px`;
  reading.style.top = `${box.top > height + 8 ? box.top - height - 8 : box.bottom + 8}px`;
}

for (const type of ["pointermove", "pointerdown", "scroll"]) document.addEventListener(type, showReading);

/* Hides the rows and events that lack one of the filter's words, and the backends that have no row left. */
const filterWords = () => (byId("find")?.value ?? "").toLowerCase().split(/\s+/).filter(Boolean);
function filter(main) {
  const words = filterWords();
  for (const row of main.querySelectorAll("#servers tbody tr, .tiles a, #frontends + div tbody tr, .events li")) {
    const parts = [...row.children].filter(cell => !cell.querySelector("button")).map(cell => cell.textContent);
    const text = `${row.id.replace(/^server-|^(event|backend)-.*/, "")} ${row.title} ${parts.join(" ")}`.toLowerCase();
    row.hidden = !words.every(word => text.includes(word));
  }
  for (const part of main.querySelector("#servers").children)
    part.hidden = words.length > 0 && !part.querySelector(":is(tbody tr, .tiles a):not([hidden])");
}

/* Applies the filter, and lists the matching servers that the page omits. */
document.addEventListener("input", async ({ target: find }) => {
  if (find.id !== "find") return;
  filter(document.querySelector("main"));
  const asked = find.value;
  const words = filterWords();
  byId("earlier")?.toggleAttribute("open", words.length > 0);
  const { backends } = words.length ? await (await request("status")).json() : { backends: [] };
  if (find.value !== asked) return;
  const lines = backends.flatMap(({ name, servers }) =>
    servers
      .filter(server => !byId(`server-${name}/${server.id}`))
      .map(
        server =>
          `${name}/${server.id}  ${server.address}  ${server.idle ?? server.health}  ${server.admin}  ${server.reason}`,
      ),
  );
  const hits = lines.filter(line => words.every(word => line.toLowerCase().includes(word)));
  const shown = hits.slice(0, 50).concat(hits.length > 50 ? [`… and ${hits.length - 50} more`] : []);
  byId("found").replaceChildren(
    ...shown.map(line => {
      const item = document.createElement("li");
      const href = `#backend-${line.split("/")[0]}`;
      item.append(line.includes("/") ? Object.assign(document.createElement("a"), { href, textContent: line }) : line);
      return item;
    }),
  );
});

document.addEventListener("click", ({ target }) => {
  if (target.hash === "#details") byId("details").open = true;
});

async function listBans(headers) {
  const response = await request("bans", { headers });
  if (!response.ok) return { ok: false, text: "wrong admin token" };
  const { bans } = await response.json();
  const shown = bans.slice(0, 1000);
  byId("banned").replaceChildren(
    ...shown.map(({ address, until, note }) =>
      Object.assign(document.createElement("li"), {
        textContent: `${address}${until ? ` until ${until}` : ""} ${note}`,
      }),
    ),
  );
  return { ok: true, text: `the latest ${shown.length} of ${bans.length}` };
}

/* Admin actions: a button opens a confirmation dialog, and the result goes to an ARIA live region. */
const dialog = byId("ask");
const form = dialog.querySelector("form");
let action = null;
document.addEventListener("click", event => {
  const button = event.target.closest("button[data-act]");
  if (!button || button.ariaDisabled === "true") return;
  const { act, server, to, revision } = button.dataset;
  const subject = act.includes("ban")
    ? "clients"
    : server || to || (revision ? `revision ${revision}` : "the pending change");
  ask({ ...button.dataset }, `${button.textContent.trim()}: ${subject}`);
});
function ask(wanted, title) {
  action = wanted;
  byId("ask-title").textContent = title;
  byId("ask-what").textContent =
    {
      drain: "No node sends new requests to the server. Requests in flight finish.",
      ready: "The server gets requests again when it is up.",
      maint: "The server gets no requests, and its health checks are ignored.",
      weight: "The weight sets the server's share of the requests.",
      handover: "Leadership and the VIP move to that node. With the gate, open connections survive the move.",
      ban: "All nodes refuse the clients on all frontends, and end their connections.",
      unban: "All nodes accept the clients again.",
      bans: "The list has clients' addresses, so it needs the admin token.",
      requests: "Requests have clients' addresses and paths, so they need the admin token.",
      rollback:
        "All nodes return to that configuration immediately." +
        (action.undone ? ` That undoes all later changes to ${action.undone}.` : ""),
      cancel: "All nodes keep the last confirmed configuration, or return to it.",
      confirm: "The revision stays in use. Without confirmation, all nodes return to the previous one.",
    }[action.act] +
    (action.last && action.act !== "ready"
      ? " This is the backend's last usable server: without it, clients get errors."
      : "");
  form.elements.weight.value = action.weight || "";
  byId("ask-weight").hidden = form.elements.weight.disabled = action.act !== "weight";
  form.elements.address.value = action.address || "";
  byId("ask-address").hidden = form.elements.address.disabled = !action.act.endsWith("ban");
  byId("ask-span").hidden = form.elements.span.disabled = action.act !== "ban";
  form.elements.token.value = sessionStorage.getItem("triad-token") || "";
  byId("ask-problem").textContent = "";
  askConsent(null);
  dialog.showModal();
}
// The consent holds only while the revision that the node has compared with is the last one. null hides the question.
function askConsent(revision) {
  action.ifRevision = revision;
  form.elements.consent.checked = false;
  byId("ask-consent").hidden = form.elements.consent.disabled = revision === null;
}

form.elements.cancel.addEventListener("click", () => dialog.close());
form.addEventListener("submit", async event => {
  event.preventDefault();
  const token = form.elements.token.value;
  const body = {};
  if (action.server) body.server = action.server;
  if (action.to) body.to = action.to;
  if (action.revision) body.revision = Number(action.revision);
  if (form.elements.consent.checked) Object.assign(body, { yes: true, ifRevision: action.ifRevision });
  if (action.act === "weight") body.weight = Number(form.elements.weight.value);
  if (action.act.endsWith("ban")) body.address = form.elements.address.value.trim();
  if (action.act === "ban") body.for = form.elements.span.value.trim() || null;
  byId("banned").replaceChildren();
  form.elements.go.disabled = true;
  let problem = "";
  try {
    const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
    const { ok, text, plan, revision } =
      action.act === "bans"
        ? await listBans(headers)
        : action.act === "requests"
          ? await loadRequests(token)
          : await (
              await request(`admin/${action.act}`, { method: "POST", headers, body: JSON.stringify(body) })
            ).json();
    if (ok) {
      sessionStorage.setItem("triad-token", token);
      byId("done").textContent = `${byId("ask-title").textContent}: ${text}`;
      setTimeout(() => {
        byId("done").textContent = "";
      }, 8000);
      dialog.close();
    } else if (plan?.needsConsent) {
      problem = plan.changes.map(change => change.text).join("\n");
      askConsent(revision);
    } else problem = text;
  } catch (error) {
    problem = `no response from this node (${error.message}); the change may or may not have been made`;
  }
  form.elements.go.disabled = false;
  byId("ask-problem").textContent = problem;
});

/* The recent requests and the top lists. */
const requestRowsMax = 50;
const topRowsMax = 5;

/* Strings become text nodes. Control characters are replaced, because they could reorder the text around them. */
function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(
    ...children.map(child => (child instanceof Node ? child : String(child).replace(/[\p{Cc}\p{Cf}]/gu, "\uFFFD"))),
  );
  return made;
}

function fillTable(container, rows) {
  const columns = container.querySelectorAll("thead th");
  container.querySelector("tbody").replaceChildren(
    ...rows.map(row =>
      element(
        "tr",
        { role: "row" },
        ...row.map((content, index) => {
          const cell = element("td", { role: "cell", className: columns[index].className }, ...[content].flat());
          cell.dataset.t = columns[index].textContent;
          return cell;
        }),
      ),
    ),
  );
  container.hidden = rows.length === 0;
}

const duration = ms => (ms < 1000 ? `${Math.round(ms)}ms` : `${(ms / 1000).toFixed(1)}s`);
function requestRow(record) {
  const time = element("time", { dateTime: record.time });
  const isToday = new Date(record.time).toDateString() === new Date().toDateString();
  time.dataset.format = isToday ? "seconds" : "date";
  const line = record.method
    ? `${record.method} ${record.host ?? ""}${record.target ?? ""}`
    : `connection to ${record.host ?? record.frontend}`;
  const details = Object.entries({
    ID: record.requestId,
    frontend: record.frontend,
    agent: record.userAgent,
    referer: record.referer,
  })
    .filter(([, value]) => value)
    .map(([name, value]) => element("small", {}, `${name}: ${value}`));
  const attempts = (record.attempts ?? []).map(({ server, ms, cause }) =>
    element("small", {}, `${server} ${duration(ms)}${cause ? ` ${cause}` : ""}`),
  );
  const isFailed = record.cause || record.status >= 500;
  return [
    time,
    record.node,
    record.client,
    element("details", {}, element("summary", {}, line), ...details),
    element(
      "span",
      { className: isFailed ? "mark down" : "mark" },
      record.status ?? (record.waiting ? "waiting" : "none"),
    ),
    duration(record.ms.total),
    attempts,
    record.causeText || (isFailed ? (record.cause ?? "the server sent this status") : []),
  ];
}

const topRow = ({ value, requests, share, failures, meanMs }) => [
  value || "–",
  requests,
  `${(100 * share).toFixed(1)}%`,
  failures,
  duration(meanMs),
];

/* Without a token, the browser sends the password of status.user. */
async function queryRequests(query, token) {
  const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
  const response = await request("admin/requests", { method: "POST", headers, body: JSON.stringify(query) });
  if (response.status === 401) sessionStorage.removeItem("triad-token");
  const result = await response.json();
  if (!result.ok) throw new Error(result.text);
  return result;
}

/* The lists change only on request, so that rows don't move while the operator reads them. The latest call wins. */
let latestLoad = 0;
async function loadRequests(token) {
  const load = ++latestLoad;
  const { failed, slow, backend, request: id } = byId("query").elements;
  const tables = [...byId("busiest").querySelectorAll("[data-top]")];
  const filters = {
    failed: failed.checked,
    slowMs: Number(slow.value),
    backend: backend.value.trim(),
    id: id.value.trim(),
  };
  const queries = [
    { ...Object.fromEntries(Object.entries(filters).filter(([, value]) => value)), limit: requestRowsMax },
    ...tables.map(table => ({ top: table.dataset.top, limit: topRowsMax })),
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
  for (const [index, table] of tables.entries()) fillTable(table, tops[index].top.map(topRow));
  byId("busiest").hidden = tops[0].total === 0;
  byId("busiest").querySelector("small").textContent =
    `of all requests in the last ${Math.ceil(tops[0].seconds / 60)} min`;
  const missing = new Map(results.flatMap(result => result.missing).map(({ node, text }) => [node, text]));
  const count = omitted ? `the latest ${requests.length} of ${requests.length + omitted}` : requests.length || "none";
  byId("requests-note").replaceChildren(
    `Matching requests at ${localTime(new Date(), "seconds")}: ${count}.`,
    ...results.flatMap(result => result.notes ?? []).map(note => ` ${note}.`),
    ...[...missing].map(([node, text]) => element("span", { className: "failed" }, ` ${node} is missing: ${text}.`)),
  );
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
