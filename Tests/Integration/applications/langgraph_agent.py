"""A LangGraph agent that waits for an approval. The arguments are a node's port, and `start` or `resume`. It prints its state."""

import json
import operator
import sys
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import END, START, StateGraph
from langgraph.types import Command, interrupt


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def draft(_):
    return {"steps": ["drafted"]}


def review(_):
    return {"steps": [interrupt("send it?")]}


def send(_):
    return {"steps": ["sent"]}


graph = StateGraph(State).add_sequence([draft, review, send]).add_edge(START, "draft").add_edge("send", END)
port, action = sys.argv[1:]
with RedisSaver.from_conn_string(f"redis://127.0.0.1:{port}") as saver:
    saver.setup()
    agent, thread = graph.compile(checkpointer=saver), {"configurable": {"thread_id": "order-1"}}
    # Otherwise two threads write a checkpoint and its interrupt. If the checkpoint arrives last, it hides the interrupt.
    agent.invoke({"steps": []} if action == "start" else Command(resume="approved"), thread, durability="sync")
    state = agent.get_state(thread)
    history = [list(earlier.next) for earlier in agent.get_state_history(thread)]
    print(json.dumps({"steps": state.values["steps"], "asks": [stop.value for stop in state.interrupts], "history": history}))
