"""The examples of the README and of each page of the manual, as `readme.py` describes them."""

import pytest
from pytest import mark

import readme
from testkit import binary
from testkit.cases import temporary_directory

PAGES, ERRORS = readme.read(readme.PAGES)
# The budget of CI has no room for the other pages.
IN_CI = {"README.md", "docs/start/tutorial.md"}
NIGHTLY = mark.nightly("long-manual")


def test_every_block_says_how_it_is_tested():
    assert ERRORS + readme.read(readme.EXAMPLE_PAGES)[1] == []
    languages = {example.language for page in PAGES.values() for example in page}
    assert languages == set(readme.INTERPRETERS)
    assert IN_CI <= PAGES.keys()


@mark.parametrize(
    "name", [pytest.param(name, marks=() if name in IN_CI else NIGHTLY) for name in PAGES]
)
def test_page(name):
    with temporary_directory() as directory:
        failures = readme.run(PAGES[name], binary(), directory / "cluster")
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)
