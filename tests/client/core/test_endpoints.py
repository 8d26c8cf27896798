"""Which node is next: the hinted leader first, and each other node once a round."""

from bankd.client.core.endpoints import HINT_PAUSE_S, HOPS_MAX, Endpoints
from bankd.types import LogIndex


def test_hint_to_a_node_that_just_failed_is_not_followed():
    endpoints = Endpoints(("a:1", "b:1"))
    endpoints.failed("b:1")
    assert not endpoints.follow("b:1", now=0.0)


def test_hints_rest_after_three_hops_in_a_row():  # X07
    endpoints = Endpoints(("a:1", "b:1"))
    assert HOPS_MAX == 3
    assert [endpoints.follow("b:1", now=0.0) for _ in range(5)] == [True, True, True, False, False]
    assert not endpoints.follow("b:1", now=HINT_PAUSE_S * 0.99)
    assert endpoints.follow("b:1", now=HINT_PAUSE_S)


def test_answer_resets_failures_and_hops():
    endpoints = Endpoints(("a:1",))
    for _ in range(HOPS_MAX):
        assert endpoints.follow("b:1", now=0.0)
    endpoints.failed("a:1")
    endpoints.answered()
    assert endpoints.follow("a:1", now=0.0)


def test_members_that_a_node_names_come_after_the_given_endpoints():
    endpoints = Endpoints(("a:1",))
    endpoints.learn(["b:1", "a:1", "b:1"], LogIndex(1))
    assert endpoints.known == ("a:1", "b:1")


def test_members_that_were_removed_are_dropped_and_a_former_one_that_was_given_is_tried_last():
    endpoints = Endpoints(("a:1", "name:1"))
    endpoints.learn(["a:1", "b:1"], LogIndex(5))
    endpoints.learn(["b:1", "c:1"], LogIndex(8))
    assert list(endpoints.known) == ["name:1", "b:1", "c:1", "a:1"]
    endpoints.learn(["c:1", "d:1"], LogIndex(9))
    assert list(endpoints.known) == ["name:1", "c:1", "d:1", "a:1"]
    endpoints.learn(["a:1", "c:1"], LogIndex(9))
    assert list(endpoints.known) == ["a:1", "name:1", "c:1"], "it is a member again"


def test_members_of_an_older_configuration_are_ignored():
    endpoints = Endpoints(("a:1",))
    endpoints.learn(["b:1"], LogIndex(0))
    endpoints.learn(["c:1"], LogIndex(8))
    endpoints.learn(["b:1"], LogIndex(7))
    endpoints.learn([], LogIndex(9))
    assert list(endpoints.known) == ["a:1", "c:1"]
