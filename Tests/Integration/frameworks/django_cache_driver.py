"""Django's cache with django-redis, which sends `set_many` and `delete_pattern` as transactions."""

import driver
from django.conf import settings
from django.core.cache import cache

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": driver.URL}})


def page(name, parts=5, repeats=1):
    return {f"page:{name}:{part}": f"{name} {part} {driver.PAYLOAD}" * repeats for part in range(parts)}


def check_and_delete(name, values):
    assert cache.get_many(values) == values, "a value is missing or wrong"
    assert cache.delete_pattern(f"page:{name}:*") == len(values)
    assert not cache.get_many(values), "a deleted value is still there"


def submit(number):
    cache.set_many(page(number))
    cache.set("latest", number)
    assert cache.get("latest") == number, "a value is stale"
    if number >= driver.BACKLOG:
        check_and_delete(number - driver.BACKLOG, page(number - driver.BACKLOG))


# Each producer begins with a transaction of 10 MB.
large = page("large", parts=200, repeats=50)
cache.set_many(large)
check_and_delete("large", large)
driver.main(submit)
