"""What `bessemer dev` prints for a person."""

from testkit import ROOT, binary, free_ports, spawn, temporary_directory, wait_until


def test_it_ends_with_the_commands_of_the_tutorial() -> None:
    with temporary_directory() as directory:
        log, cluster = directory / "log", directory / "cluster"
        options = ["--nodes=1", f"--dir={cluster}", f"--http-port={free_ports(1)}"]
        process = spawn(binary(), "dev", *options, log=log)
        try:
            wait_until("the page", 120, lambda: "ready after" in log.read_text())
        finally:
            process.terminate()
            process.wait(60)
        page = log.read_text()
    assert "/3/" not in page
    assert f"export BESSEMER_DIR={cluster}" in page
    commands = [line[2:] for line in page.splitlines() if line.startswith(("  bess", "  python"))]
    assert len(commands) == 3
    assert set(commands) <= set((ROOT / "docs/start/tutorial.md").read_text().splitlines())
