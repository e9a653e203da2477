"""Serves the jobs as a command."""

import bessemer
import jobs

bessemer.serve([jobs])
