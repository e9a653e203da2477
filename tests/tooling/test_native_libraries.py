"""Which RocksDB and jemalloc `./dev` links, and that no binary or package needs its cache."""

import pathlib
import sys

import pytest

from testkit import ROOT, binary, execute

PRELUDE = """
unset ROCKSDB_LIB_DIR ROCKSDB_STATIC JEMALLOC_OVERRIDE
source ./dev
uname() { echo Linux x86_64; }
missing_packages() { :; }
try_rocksdb() { mkdir -p "$(rocksdb_dir)"; touch "$(rocksdb_dir)/librocksdb.a"; }
install_jemalloc() { :; }
show() { echo "${ROCKSDB_LIB_DIR#"$CACHE"/} ${ROCKSDB_STATIC:--} ${JEMALLOC_OVERRIDE:--}"; exit; }
claim_target() { show; }
build_binary() { show; }
build_optimized() { show; }
"""
WORKS = "install_rocksdb() { run_probe <<<'int main(void) { return 0; }'; };"


def prebuilt(cache: pathlib.Path, script: str, message: str = "") -> set[str]:
    done = execute("bash", "-c", PRELUDE + script, cwd=ROOT, env={"XDG_CACHE_HOME": str(cache)})
    assert message in done.stderr
    rocksdb, static, jemalloc = done.stdout.split()
    assert rocksdb.startswith("rocksdb-" if static == "1" else "prebuilt/rocksdb-")
    chosen = {"rocksdb": static != "1", "jemalloc": jemalloc != "-"}
    return {name for name in chosen if chosen[name]}


def test_only_the_test_profile_links_prebuilt_libraries(tmp_path):
    assert prebuilt(tmp_path, f"{WORKS} main up") == {"rocksdb", "jemalloc"}
    assert prebuilt(tmp_path, "main cargo build") == {"rocksdb", "jemalloc"}
    for script in [
        "main build",
        "main cargo build --release",
        "main cargo build --profile=dist",
        "BESSEMER_PREBUILT=0 main up",
        "use_prebuilt; drop_prebuilt; show",
    ]:
        assert prebuilt(tmp_path, script) == set(), script


def test_rocksdb_is_compiled_until_micromamba_is_installed(tmp_path):
    without = 'have() { [ "$1" != micromamba ]; }; main up'
    assert prebuilt(tmp_path, without, "micromamba is missing") == {"jemalloc"}
    assert prebuilt(tmp_path, f"have() {{ :; }}; {WORKS} main up") == {"rocksdb", "jemalloc"}


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("have() { :; }; timeout() { echo offline; false; };", "offline"),
        (WORKS.replace("run_probe", "run_probe -lmissing"), "does not work"),
        (WORKS.replace("return 0", "__builtin_trap()"), "does not work"),
    ],
    ids=["no-download", "no-link", "crash"],
)
def test_rocksdb_falls_back_to_its_source_and_stays_there(tmp_path, fault, message):
    for script in fault, WORKS:
        assert prebuilt(tmp_path, f"{script} main up", message) == {"jemalloc"}


def test_the_binary_needs_only_system_libraries():
    check = f"import build; build.check_self_contained({binary()!r})"
    execute(sys.executable, "-c", check, cwd=ROOT / "deploy/packaging")


@pytest.mark.parametrize(
    ("flag", "need"), [("-lrocksdb", "librocksdb.so"), ("-Wl,-rpath,/cache", "/cache")]
)
def test_a_binary_that_needs_more_is_not_packaged(tmp_path, flag, need):
    (tmp_path / "main.c").write_text("int main(void) { return 0; }")
    execute("cc", "-shared", "main.c", "-o", "librocksdb.so", cwd=tmp_path)
    execute("cc", "main.c", "-L.", "-Wl,--no-as-needed", flag, cwd=tmp_path)
    command = [ROOT / "deploy/packaging/build.py", "--binary=a.out", "--out=packages"]
    assert f"needs {need}," in execute(sys.executable, *command, cwd=tmp_path, status=1).stderr
    assert not (tmp_path / "packages").exists()
