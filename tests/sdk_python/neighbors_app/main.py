"""Serves the jobs as a command."""

import jobs

import bessemer

bessemer.serve([jobs])
