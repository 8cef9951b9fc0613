"""redis-om's models. The arguments are a node's port and, if the release has neither JSON nor search, `hashes`."""

import os
import sys

# redis-om reads this when it is imported.
os.environ["REDIS_OM_URL"] = f"redis://127.0.0.1:{sys.argv[1]}"

from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator, NotFoundError


class Customer(HashModel, index=True):
    name: str = Field(index=True)
    visits: int


class Item(EmbeddedJsonModel):
    count: int


class Order(JsonModel, index=True):
    name: str = Field(index=True)
    visits: int
    items: list[Item]


def raises(kind, function, *arguments):
    try:
        function(*arguments)
    except kind as error:
        return str(error) or True
    return False


def tour(model, **fields):
    first = model(name="Ada", visits=1, **fields).save()
    assert model.get(first.pk) == first
    first.update(visits=2)
    first.expire(1000)
    assert model.get(first.pk).visits == 2 and 0 < model.db().ttl(first.key()) <= 1000
    others = model.add([model(name=name, visits=0, **fields) for name in "BC"])
    assert sorted(model.all_pks()) == sorted(one.pk for one in [first, *others])
    assert model.delete(first.pk) == 1 and raises(NotFoundError, model.get, first.pk)


# Applications run this at startup. It must get over missing search commands.
Migrator().run()
tour(Customer)
if sys.argv[2:] != ["hashes"]:
    tour(Order, items=[Item(count=3)])
    for model in (Customer, Order):
        assert [one.name for one in model.find(model.name == "B").all()] == ["B"]
print("tour complete")
