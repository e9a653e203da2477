"""Jobs that submit others, for test_ways_in.py."""

from django.db import connection, transaction

import bessemer

ALLOW = ["invoke:*", "invoke:pool:far", "reference:*"]


@bessemer.task(allow=ALLOW)
def wait_for(code, options, tag):
    try:
        bessemer.wait_tasks("child", [bessemer.function(code).options(**options).call(tag)], 0)
    except bessemer.WaitTimeout:
        return None
    except ValueError as error:
        return str(error)


@bessemer.task(allow=ALLOW)
def write_child(tag, is_sent):
    with transaction.atomic():
        bessemer.function("job").submit(tag)
        if not is_sent:
            connection.run_on_commit.clear()
