"""Starts a real cluster with an archive, adds finished tasks, and waits until retention has removed them."""

from swoosh.client import Accepted, Board

PROJECT = "atlas"


async def started(cluster, archive, **environment):
    cluster.append_config_section(f'[archive]\npath = "{archive}"')
    cluster.start(environment=environment)
    await cluster.wait_until_ready()
    return cluster


async def add_finished_tasks(cluster, *names):
    """Returns the sequence number of the last step."""
    async with cluster.open_client("operator") as client:
        await client.ready(PROJECT)
        board = Board(client, PROJECT)
        steps = [await board.add([{"id": name, "title": f"Write {name}"} for name in names])]
        steps += [await board.drop(name, "not needed") for name in names]
    assert all(isinstance(step, Accepted) for step in steps), steps
    return steps[-1].seq


async def removed(cluster, seq):
    """Wait until every task has left, and the records up to this one."""

    async def has_left():
        async with cluster.open_client() as client:
            regions = (await client.state(PROJECT, projection=["Retention", "Tasks"])).projection
        is_past = regions["Retention"].get("Removed", {"Seq": 0})["Seq"] >= seq
        return is_past and all(task.get("Removed") for task in regions["Tasks"]["Entries"].values())

    await cluster.wait_for("the removal", has_left)
