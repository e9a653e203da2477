"""Shell completions, man pages, and the defaults in `--help`."""

import pathlib
import re
import subprocess
import tempfile
import tomllib
import unittest

from testkit import bessemer


def commands():
    """The names of all commands. The reference lists them in one process, unlike `--help`."""
    page = bessemer("reference", "cli").stdout
    return {"bessemer", *re.findall(r"^#+ `?(bessemer[a-z0-9 -]*)`?$", page, re.M)}


class HelpTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def complete(self, *words):
        """What bash offers for the last of `words`."""
        script = self.directory / "bessemer.bash"
        script.write_text(bessemer("completions", "bash").stdout)
        driver = """
            source "$0"; COMP_WORDS=(bessemer "$@"); COMP_CWORD=$#
            function=$(complete -p bessemer | grep -oP -- '-F \\K\\S+')
            "$function" bessemer "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}"
        """
        command = ["bash", "-ec", driver, script, *words]
        return subprocess.check_output(command, text=True, timeout=60).split()

    def test_bash_completes_commands_and_flags(self):
        self.assertEqual(self.complete("que"), ["queue"])
        self.assertEqual(self.complete("queue", "pos"), ["post"])
        self.assertEqual(self.complete("node", "--heartb"), ["--heartbeat-ms"])

    def test_other_shells_and_the_released_spelling(self):
        for shell, registration in (("zsh", "#compdef bessemer"), ("fish", "complete -c bessemer")):
            script = bessemer("completions", shell).stdout
            self.assertIn(registration, script)
            self.assertEqual(bessemer("reference", "completions", shell).stdout, script)
        self.assertEqual(bessemer("completions", "csh", status=None).returncode, 2)

    def test_every_command_has_a_man_page(self):
        expected = {name.replace(" ", "-") + ".1" for name in commands()}
        self.assertIn("bessemer-queue-post.1", expected)
        for words in (["man"], ["reference", "man"]):
            directory = self.directory / words[0] / "man1"
            bessemer(*words, directory)
            self.assertEqual({page.name for page in directory.iterdir()}, expected)
            self.assertIn("Raft heartbeat interval", (directory / "bessemer-node.1").read_text())

    def test_man_reports_a_directory_that_it_cannot_create(self):
        file = self.directory / "file"
        file.write_text("kept")
        done = bessemer("man", file, status=None)
        self.assertEqual((done.returncode, file.read_text()), (1, "kept"))
        self.assertIn(f"cannot write man pages to {file}", done.stderr)

    def test_help_shows_the_defaults_that_a_node_uses(self):
        printed = bessemer("config", "print", "--node-id", "1", "--data-dir", self.directory).stdout
        config = tomllib.loads(printed)
        text = " ".join(bessemer("node", "--help").stdout.split())
        for key in ("heartbeat_ms", "http_listen", "memtable_bytes", "log_level"):
            entry = text.split(f" --{key.replace('_', '-')} <VALUE> ")[1].split(" --")[0]
            self.assertIn(f"[default: {config[key]}", entry)
