"""What the plan says about files that were edited in place on a node."""


def test_the_plan_shows_lists_that_were_edited_in_place(cluster):
    n1, _, n3 = nodes = cluster.add_nodes()
    ann, bob = (f"{name}:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/\n" for name in ("ann", "bob"))
    for node in nodes:
        node.write("office.txt", "192.0.2.0/24\n")
        node.write("users", ann)
    rules = [{"path": "/office", "notFromFile": "office.txt", "answer": 403}, {"path": "/staff", "users": "users"}]
    cluster.start_api()
    cluster.lengthen_lease(2)
    cluster.start(vip=None, frontends=[{"name": "http", "port": 80, "backend": "api", "rules": rules}])
    n1.apply(timeouts={"server": "41s"}).expect("revision")

    n3.write("users", ann + bob)
    n1.triad("apply", n1.file).expect("- on n3, file users was edited", "is in use on n1, n2 and n3")
    n1.triad("apply", n1.file).expect("already")
    n3.write("users", ann)
    n1.apply(timeouts={"server": "42s"}).expect("! on n3, file users was edited", "--yes", code=1)
    n3.reload().expect()

    n1.write("office.txt", "0.0.0.0/0\n")
    n1.reload().expect()
    n1.triad("apply", n1.file, "--with-files").expect('the content of "office.txt" changes', "--yes", code=1)
    assert (n3.folder / "office.txt").read_text() == "192.0.2.0/24\n"
