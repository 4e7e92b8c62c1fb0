"""The status page works in Chromium: it updates itself, its buttons act, and it is legible and accessible in every state.

Most tests share a cluster and a browser, and stand in the order of increasing damage. Each asks for the state that it needs,
so it also runs alone. `--pictures FOLDER` saves screenshots of each state.
"""

import time
from contextlib import closing
from datetime import datetime, timedelta

import pytest

from harness import SERVERS, TOKEN, VIP, Node, wait
from harness.page import StatusPage, wait_for_none
from harness.shop import VIPS, Shop

pytestmark = [pytest.mark.needs("chromium", "curl", "openssl"), pytest.mark.alone, pytest.mark.xdist_group("page")]
ERRORS = "clients of backend shop get errors"


def button(action, server):
    return f'button[data-act={action}][data-server="api/{server}"]'


def show_requests(page):
    page.run(f"sessionStorage.setItem('triad-token', {TOKEN!r})")
    page.click("#query button")
    page.wait_for("#requests-note", "Matching requests")


@pytest.fixture(scope="module")
def shop(shared_cluster):
    return Shop(shared_cluster)


@pytest.fixture(scope="module")
def browser(shop, pytestconfig):
    """Shows the page of a standby, while clients send requests."""
    with closing(StatusPage(shop.cluster, pytestconfig.option.pictures)) as browser:
        shop.cluster.load(rate=30)
        shop.cluster.load(rate=20, url=f"http://{VIP}/shop")
        browser.visit(shop.standby)
        wait("the owner on the page", lambda: browser.owner() == shop.cluster.owner().name)
        yield browser


@pytest.fixture
def page(shop, browser):
    """The browser, for a test that must leave no error or warning on the console. Undoes what an earlier test left."""
    browser.reset_size()
    browser.run("byId('ask').close(); byId('query').reset(); sessionStorage.clear()")
    browser.run("document.querySelectorAll('#requests td').forEach(cell => cell.parentElement.remove())")
    browser.filter("")
    browser.complaints.clear()
    yield browser
    # The browser's events are only read during a call.
    browser.run("true")
    assert not browser.complaints


# A large site. It has its own node and browser, and comes first, so that it never runs beside the shared cluster.


@pytest.fixture
def large_site(cluster):
    """A single node with 300 routed backends and a password. The server of site299 is down."""
    # Created first, because Chromium aborts its requests when an interface gets its link-local address.
    client = cluster.client
    node = cluster.add(Node(cluster, "solo"), "10.80.0.31")
    names = [f"site{number}" for number in range(300)]
    cluster.start_api()
    backends = [{"name": name, "check": False, "servers": [{"id": "s", "address": f"{SERVERS}:8080"}]} for name in names]
    backends[-1] = {"name": names[-1], "servers": [{"id": "s", "address": f"{SERVERS}:9"}]}
    node.configure(
        cluster="large",
        nodes=cluster.members([node]),
        vip=None,
        gossip=None,
        status={"user": "ops", "passwordFile": "admin.token"},
        frontends=[{"name": "http", "port": 80, "routes": [{"host": f"{name}.example", "backend": name} for name in names]}],
        backends=backends,
    )
    node.start()
    wait("the large site", lambda: "API #" in client.get(f"http://{node.address}/", Host="site1.example"))
    return node.address


@pytest.fixture
def own_page(cluster, large_site, pytestconfig):
    with closing(StatusPage(cluster, pytestconfig.option.pictures)) as page:
        yield page
        assert not page.complaints


def test_300_backends_are_folded(cluster, own_page, large_site):
    page = own_page

    def wait_until_unfolded(*numbers):
        ids = "[...document.querySelectorAll('section[id^=backend-]')].map(e => e.id)"
        wait_for_none("wrongly folded backends", lambda: set(page.run(ids)) ^ {f"backend-site{number}" for number in numbers})

    live = f"http://{large_site}:8084/live?open=site7"
    assert cluster.client.run("curl", "-so", "/dev/null", "-m", "60", "-w", "%{http_code}", live).out == "401"
    page.open(f"http://ops:{TOKEN}@{large_site}:8084/")
    wait_until_unfolded(299)
    # The password is enough to read requests.
    page.wait_for("#recent", "GET site1.example/")
    page.size(1280)
    assert page.run("document.documentElement.scrollHeight") < 6000
    # A tile and a route open their backends, which stay open after a reload and updates.
    page.run("""byId('backend-site250').click(); document.querySelector('td [href="#backend-site7"]').click()""")
    wait_until_unfolded(7, 250, 299)
    page.open(page.run("location.href"))
    is_drawn = f"heard > {page.run('heard') + 1000} && !!document.querySelector('#backend-site250 path.p50')"
    url = f"http://{large_site}/"
    wait("updates and a chart", lambda: cluster.client.get(url, Host="site250.example") and page.run(is_drawn))
    wait_until_unfolded(7, 250, 299)
    page.click("#backend-site7 .fold")
    wait_until_unfolded(250, 299)
    page.filter("site42 8080")
    page.until("byId('found').querySelector('a')?.hash == '#backend-site42'")
    page.filter("")
    if page.pictures:
        page.check_legible()
        page.save_pictures("large")


# A healthy cluster.


def test_both_vips_serve_the_routes(shop):
    for vip in VIPS:
        for _ in range(10):
            response = shop.client.get(f"http://{vip}/")
            assert "API #" in response and "API #6" not in response
        assert "API #6" in shop.client.get(f"http://{vip}/", Host="Files.Example:80")
    wait("the count of those two requests", lambda: shop.requests()["files_1"] >= 2)
    # The first two belong elsewhere. If they were misrouted, the count would be too high once the last is counted.
    for path in ["/filesystem", "/", "/files", "/files/a?b"]:
        shop.client.get(f"http://{VIP}{path}")
    wait("two more requests", lambda: shop.requests()["files_1"] >= 4)
    assert shop.requests()["files_1"] == 4


def test_a_standby_shows_the_whole_cluster(page):
    page.wait_for_headline("All is well")
    for part in ["api_5", "files.example", "redirected to … (302)", "redirected to HTTPS", "TLS for shop.example"]:
        assert part in page.text("tbody tr")
    assert "/new" not in page.text("tbody tr"), "an anonymous reader sees the path of a rule"
    for part in [*VIPS, "files.example"]:
        assert part in page.text(".way")
    assert page.run("[...document.querySelectorAll('nav a')].every(link => document.querySelector(link.hash))")
    assert page.run("!!document.querySelector('#servers th[title]')"), "the columns aren't explained"


def test_opened_details_stay_open(page):
    assert not page.run("byId('details').open")
    page.click('nav [href="#details"]')
    page.wait_for_update()
    assert page.run("byId('details').open")
    page.run("byId('details').open = false; scrollTo(0, 0)")


def test_the_filter_outlasts_an_update(page):
    def shown(words):
        page.filter(words)
        page.wait_for_update()
        parts = "[...document.querySelectorAll('#servers tr[id], #servers section')]"
        return page.run(f"{parts}.filter(e => e.offsetParent).map(e => e.id)")

    filtered = shown("shop_2")
    assert len(shown("")) > 10
    assert filtered == ["backend-shop", "server-shop/shop_2"]


def test_a_standby_shows_the_leaders_traffic(shop, page):
    shop.cluster.handover(shop.leader)
    page.until(f"""parseFloat(document.querySelector('#node-{shop.leader} [data-t="requests/s"]').textContent) > 0""")
    page.until("document.querySelector('.facts .spark path')?.getAttribute('d').length > 60")


def test_times_are_local(page):
    page.call("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
    page.wait_for("#events", "UTC+05:30")
    times = page.run("[...document.querySelectorAll('.events time, .x time')].map(e => [e.dateTime, e.textContent])")
    assert times
    for utc, shown in times:
        assert shown.startswith(f"{datetime.fromisoformat(utc) + timedelta(hours=5.5):%H:%M:%S}")


def test_a_wrong_token_is_refused(page):
    message = page.act(button("drain", "api_2"), token="wrong")
    page.click("#ask [value=cancel]")
    assert "isn't the admin token" in message
    # The browser's events are only read during a call.
    wait("the refusal on the console", lambda: page.run("true") and page.complaints)
    assert "401" in page.complaints.pop()


@pytest.fixture(scope="module")
def drained(browser):
    browser.run("byId('ask').close()")
    browser.focus(button("drain", "api_2"))
    assert "done" in browser.act(button("drain", "api_2"), token=TOKEN)


def test_a_drain_on_a_standby_reaches_every_node(shop, page, drained):
    last = shop.requests()
    since = time.monotonic()

    def is_passed_over():
        nonlocal last, since
        counts = shop.requests()
        if counts["api_2"] != last["api_2"]:
            last = counts
            since = time.monotonic()
        return time.monotonic() - since > 2 and counts["api_1"] > last["api_1"] + 20

    wait("two seconds in which only the other servers get requests", is_passed_over)
    wait("the pressed button, with the focus", lambda: page.has_focus(button("drain", "api_2") + "[aria-pressed=true]"))
    page.save_pictures("calm", after_seconds=6)


def test_simultaneous_events_are_all_listed_and_ids_are_unique(page):
    for number in range(1, 6):
        page.wait_for(".events li", f"api/api_{number} is up")
    ids = page.run("[...document.querySelectorAll('[id]')].map(e => e.id)")
    assert sorted(ids) == sorted(set(ids))


def test_the_desired_number_of_servers_is_shown(page):
    page.wait_for("#servers", "servers desired")


def test_a_ban_is_added_listed_and_lifted(page):
    assert "banned 192.0.2.7 for 1h" in page.act("button[data-act=ban]", address="192.0.2.7", token=TOKEN)
    wait("the ban on the page", lambda: page.text("#bans") == "Bans 1")
    page.act("button[data-act=bans]")
    assert "192.0.2.7 until" in page.text("#banned")
    assert "unbanned 192.0.2.7" in page.act("button[data-act=unban]", address="192.0.2.7")


def test_a_healthy_cluster_is_legible(page, drained):
    page.check_legible()


def test_the_keyboard_opens_and_closes_a_dialog(page):
    page.focus(button("ready", "api_4"))
    page.press("Tab")
    wait("the focus on the next button", lambda: page.has_focus(button("drain", "api_4")))
    assert page.run("getComputedStyle(document.activeElement).outlineStyle") == "solid"
    page.press("Enter")
    page.until("byId('ask').open")
    assert page.run("byId('ask').contains(document.activeElement)")
    page.check_legible(widths=())
    page.press("Escape")
    page.until("!byId('ask').open")
    wait("the focus to return", lambda: page.has_focus(button("drain", "api_4")))


def test_enter_confirms_a_dialog_and_cancel_does_not(page):
    page.focus("#query button")
    page.press("Enter")
    page.until("byId('ask').open && document.activeElement.name == 'token'")
    page.click("#ask [value=cancel]")
    page.until("!byId('ask').open")
    page.press("Enter")
    page.until("byId('ask').open && document.activeElement.name == 'token'")
    page.call("Input.insertText", text=TOKEN)
    page.press("Enter")
    page.wait_for("#done", "Sign in: done")


def test_a_long_host_name_is_whole_on_a_laptop(page):
    page.size(1366)
    assert page.run("""(() => {
        const host = document.querySelector('.way .host')
        host.textContent = 'checkout.staging.shop.example.com'
        return host.scrollWidth <= host.clientWidth && document.documentElement.scrollWidth <= innerWidth
    })()""")


@pytest.mark.parametrize("width", [1100, 1200, 1280])
def test_the_diagram_fits_its_card(page, width):
    page.size(width)
    assert page.run("""(() => {
        const card = document.querySelector('.way')
        card.querySelector('.host').textContent = 'checkout.staging.shop.example.com'
        const right = element => element.getBoundingClientRect().right
        return [...card.querySelectorAll('.hop')].every(hop => right(hop) < right(card) - 8)
    })()""")


def test_a_screen_reader_gets_roles_and_names(page):
    # On a small screen there are no tables.
    page.size(1280)
    roles = {"main", "heading", "table", "rowheader", "columnheader", "button", "group"}
    wait_for_none("missing roles", lambda: roles - {role for role, _ in page.accessible()})
    parts = page.accessible()
    assert not [role for role, name in parts if role in ("button", "table", "image", "textbox", "link") and not name.strip()]
    assert ("group", "Admin state of api/api_2") in parts


def test_nothing_covers_a_button_on_a_phone(page):
    page.size(390, 844, phone=True)
    covered = """[...document.querySelectorAll('main button')].filter(button => {
        button.scrollIntoView({ block: 'center' })
        const box = button.getBoundingClientRect()
        return document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2) != button
    }).map(button => button.textContent)"""
    wait_for_none("covered buttons", lambda: page.run(covered))


def test_a_phone_gets_a_short_page_and_long_ids_are_whole(page):
    page.size(390, 844, phone=True)
    assert page.run("document.documentElement.scrollHeight") < 7000
    page.size(1280)
    assert page.run("""(() => {
        const name = byId('way-server-api/api_1').querySelector('b')
        name.textContent = '2001_db8_1234_5678__21_30001'
        return name.scrollWidth <= name.clientWidth
    })()""")


# Failing servers.


@pytest.fixture(scope="module")
def errors(shop, browser):
    """The servers of `shop` have failed for a while."""
    try:
        if browser.pictures:
            shop.set_mood("slow", ("shop_2",))
            browser.wait_for_headline("server shop/shop_2 is slow")
            browser.save_pictures("slow")
        shop.set_mood("errors")
        browser.wait_for_headline(ERRORS)
    finally:
        shop.set_mood("fine")


@pytest.fixture
def failing(shop, page, errors):
    """The servers of `shop` fail during the test."""
    shop.set_mood("errors")
    yield
    shop.set_mood("fine")


def test_errors_come_first_although_the_checks_pass(shop, page, failing):
    page.wait_for_headline(ERRORS)
    page.wait_for_headline("status 500")
    assert {server["health"] for server in shop.standby.servers("shop")} == {"up"}
    for node in shop.cluster.nodes:
        node.process.wait_for(f" problem: {ERRORS}")
        url = f"http://{node.address}:8084"
        assert shop.client.run(shop.cluster.binary, "status", "--url", url).out.startswith(f"! {ERRORS}")
        assert ERRORS in shop.client.get(f"{url}/metrics")
    page.save_pictures("errors")


def test_a_problem_links_to_its_requests_after_a_sign_in(shop, page, failing):
    page.wait_for_headline(ERRORS)
    assert not page.text("#requests td")
    assert page.act('.lead [href="#requests"]', token=TOKEN) == "Sign in: done"
    page.wait_for_update()
    assert set(page.text("#recent summary").splitlines()) == {f"GET {VIP}/shop"}
    assert "500" in page.text("#recent [data-t=status]") and "200" not in page.text("#recent [data-t=status]")
    assert "shop_1" in page.text("#recent [data-t=attempts]")
    assert shop.client.address in page.text("[data-top=client]")
    page.save_pictures("requests")


def test_clients_text_stays_text(shop, page):
    markup = "<img src=x>"
    page.run("byId('query').elements.backend.value = 'files'")

    def is_listed():
        # Later requests displace an ordinary one, so each look needs a new one.
        shop.client.get(f"http://{VIP}/files/page?key=secret", **{"User-Agent": markup})
        show_requests(page)
        return markup in page.text("#recent") and markup in page.text("[data-top=agent]")

    wait("the request and its agent", is_listed)
    assert not page.run("!!document.querySelector('#requests img')")
    assert "/files/page" in page.text("#recent") and "secret" not in page.text("#requests")
    page.check_legible(widths=(320, 1280))


def test_errors_that_have_ended_leave_the_headline(page, errors):
    page.wait_for_headline("All is well")


# The leader dies.


@pytest.fixture(scope="module")
def failover(shop, browser, drained, errors):
    """Kills the leader while a button has the focus. The drain and the errors come before, for the charts."""
    # On a busy machine, the leader may have handed over.
    shop.cluster.handover(shop.leader)
    wait("the first owner", lambda: browser.owner() == shop.leader.name)
    browser.wait_for_headline("All is well")
    browser.run("byId('ask').close()")
    browser.focus(button("ready", "api_3"))
    browser.run("window.stays = true")
    shop.leader.process.popen.kill()
    wait("another owner", lambda: browser.owner() in (shop.standby.name, shop.third.name))


def test_a_failover_is_shown_without_a_reload(shop, page, failover):
    assert page.run("window.stays") is True
    assert page.has_focus(button("ready", "api_3"))
    page.wait_for(f"#node-{shop.leader}", "unreachable")
    page.wait_for_headline(f"node {shop.leader} is unreachable")
    page.wait_for(".events li", "vip-moved")
    show_requests(page)
    assert f"{shop.leader} is missing" in page.text("#requests-note")


def test_the_focus_stays_when_problems_come_and_go(shop, page, failover):
    page.wait_for_headline(f"node {shop.leader} is unreachable")
    assert page.has_focus(button("ready", "api_3"))
    page.run("""(() => {
        const main = document.querySelector('main'), calm = main.cloneNode(true)
        calm.querySelector('.lead').remove()
        morph(main, calm)
    })()""")
    assert page.has_focus(button("ready", "api_3"))


def test_the_charts_outlast_the_leader(shop, page, failover):
    def drawn(section):
        # A busy machine may add gaps, handovers and a brief loss of the quorum.
        paths = f"[...byId({section!r}).querySelectorAll('figure path:not(.gap, .handover, .loss)')]"
        return set(page.run(f"{paths}.filter(e => e.getBBox().height).map(e => e.classList[0])"))

    page.until("!!document.querySelector('#hour path.failover')")
    usual = {"requests", "p50", "p99", "failover"}
    assert drawn("hour") == usual | {"failures", "change"}
    assert drawn("backend-shop") == usual | {"failures"}
    assert drawn("backend-api") >= usual | {"change"}
    # The same path has the lines of outages.
    tooltips = page.run("""(() => {
        const marks = document.querySelector('#hour path.failover'), chart = marks.parentNode, box = chart.getBoundingClientRect()
        const texts = marks.getAttribute('d').match(/(?<=M)[0-9]+/g).map(x => {
            const clientX = box.left + (Number(x) + 0.5) / chart.viewBox.baseVal.width * box.width
            chart.dispatchEvent(new PointerEvent('pointermove', { clientX, bubbles: true }))
            return byId('reading').checkVisibility() ? byId('reading').textContent : ''
        })
        document.body.dispatchEvent(new PointerEvent('pointermove', { bubbles: true }))
        return texts
    })()""")
    assert any(f"the VIP moved from {shop.leader}" in tooltip for tooltip in tooltips), tooltips


def test_a_cluster_that_lost_a_node_is_legible(shop, page, failover):
    page.wait_for_headline(f"node {shop.leader} is unreachable")
    page.check_legible(widths=(320,))
    page.save_pictures("failed", after_seconds=3)


# The quorum is lost.


@pytest.fixture(scope="module")
def survivor(shop, browser, failover):
    """Kills the node whose page is open. Returns the last one."""
    browser.until("!!document.querySelector('#hour path.failover')")
    shop.standby.process.popen.kill()
    return shop.third


def test_the_page_of_a_dead_node_says_that_it_is_stale(browser, survivor):
    browser.until("!byId('stale').hidden")
    assert not [one for one in browser.complaints if "ERR_" not in one and "live" not in one]


def test_the_survivor_says_what_would_help(browser, survivor):
    browser.visit(survivor)
    browser.wait_for_headline("clients aren't served")
    browser.wait_for_headline(f"triad force-leader --node {survivor}")
    assert "start Triad there" in browser.headline()
    assert browser.run("document.querySelectorAll('button[data-act][aria-disabled=false]').length") == 0
    browser.check_legible()
    browser.save_pictures("lost")


def test_everything_is_there_without_javascript(browser, survivor):
    browser.call("Emulation.setScriptExecutionDisabled", value=True)
    browser.open(f"http://{survivor.address}:8084/stats")
    parts = ("aren't served", "api_5", '<path class="failover"')
    wait_for_none("missing parts", lambda: [part for part in parts if part not in browser.html()])
