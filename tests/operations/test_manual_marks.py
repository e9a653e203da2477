"""`tests/readme.py` refuses an example that is neither run nor marked as not runnable."""

import unittest

import readme


class Marks(unittest.TestCase):
    def test_a_block_without_a_valid_mark_is_an_error(self):
        for info in ["sh", "bash", "console", "python", "", "sh no-run", "sh rnu", "bash run"]:
            with self.subTest(info):
                examples, errors = readme.parse("a.md", f"Text.\n\n```{info}\ntrue\n```\n")
                self.assertEqual(examples, [])
                self.assertEqual([error.split(" ")[0] for error in errors], ["a.md:3:"])

    def test_a_block_in_a_list_is_found(self):
        examples, errors = readme.parse("a.md", "1. Step\n\n   ```sh run\n   true\n   ```\n")
        self.assertEqual(([example.code for example in examples], errors), (["true\n"], []))

    def test_other_languages_and_blocks_with_a_reason_pass(self):
        text = "```toml\na = 1\n```\n\n```sh no-run: needs three machines\nfalse\n```\n"
        self.assertEqual(readme.parse("a.md", text), ([], []))

    def test_output_belongs_to_the_block_directly_before_it(self):
        run, output = "```sh run\necho a\n```\n", "```text output\na\n```\n"
        (example,), errors = readme.parse("a.md", run + output)
        self.assertEqual((example.expected, errors), ("a\n", []))
        (example,), errors = readme.parse("a.md", run + "```sh no-run: slow\nb\n```\n" + output)
        self.assertEqual((example.expected, len(errors)), (None, 1))
