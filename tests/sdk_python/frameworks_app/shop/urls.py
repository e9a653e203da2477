import bessemer

urlpatterns = []


@bessemer.task
def beside_the_views():
    return "found"
