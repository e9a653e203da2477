"""Points the application at a temporary database before the tests import it."""

import os
import tempfile

directory = tempfile.TemporaryDirectory()
os.environ["DATABASE_URL"] = f"sqlite:///{directory.name}/documents.db"
os.environ["LLM_URL"] = "http://llm.invalid"
