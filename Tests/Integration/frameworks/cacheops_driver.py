"""django-cacheops, which caches the queries of Django's ORM and invalidates them in scripts."""

import django
import driver
from django.conf import settings
from django.db import connection, models

settings.configure(
    INSTALLED_APPS=["cacheops"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "items.sqlite3"}},
    CACHEOPS_REDIS=driver.URL,
    CACHEOPS={"cacheops.*": {"ops": "all", "timeout": 3600}},
)
django.setup()


class Item(models.Model):
    price = models.IntegerField()

    class Meta:
        # A model needs an installed app.
        app_label = "cacheops"


def price(number, is_cached):
    queries = []
    with connection.execute_wrapper(lambda execute, *query: queries.append(query) or execute(*query)):
        value = Item.objects.get(pk=number).price
    assert bool(queries) != is_cached, "a value is missing" if is_cached else "a value is stale"
    return value


def submit(number):
    if number == 0:
        with connection.schema_editor() as editor:
            editor.create_model(Item)
    Item.objects.create(pk=number, price=1)
    assert price(number, is_cached=False) == 1
    if number >= driver.BACKLOG:
        old = number - driver.BACKLOG
        assert price(old, is_cached=True) == 1
        Item(pk=old, price=2).save()
        assert price(old, is_cached=False) == price(old, is_cached=True) == 2


connection.cursor().execute("PRAGMA synchronous = OFF")
driver.main(submit)
