"""Takes the README's picture of the status page. The suite doesn't collect this file: `Tests/Page/picture` runs it."""

import time
from contextlib import closing

import pytest

from harness import VIP, Cluster
from harness.manual import DOCS
from harness.page import StatusPage
from harness.shop import Shop

# Two steps of the page's charts.
SCENE_SECONDS = 60


@pytest.mark.needs("chromium", "openssl")
def test_take_the_picture(cluster: Cluster) -> None:
    shop = Shop(cluster)
    cluster.load(rate=30)
    cluster.load(rate=10, url=f"http://{VIP}/shop")
    cluster.load(rate=5, url=f"http://{VIP}/files")
    time.sleep(SCENE_SECONDS)
    cluster.handover(shop.third)
    time.sleep(SCENE_SECONDS / 2)
    shop.third.triad("weight", "api/api_1", "2").expect()
    time.sleep(SCENE_SECONDS)
    with closing(StatusPage(cluster, None)) as page:
        page.visit(shop.standby)
        page.wait_for_headline("All is well")
        # Lets the small chart of the request rate fill.
        time.sleep(SCENE_SECONDS / 2)
        page.look(str(DOCS / "status-page.png"), width=1200, height=1040, whole=False)
