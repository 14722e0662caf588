"""The tables of `make bench NAME=agents`."""

from chaos.bench.agents import Comparison, Row, report
from chaos.bench.agents_measurements import Costs, Throughput


def cells(line):
    return [cell.strip() for cell in line.split("|")[1:-1]]


def test_a_row_says_whether_it_has_reached_its_limit_or_its_goal():
    rows = [Row("runs", measured, limit=4, goal=1) for measured in (1, 4, 5)]
    assert [row.holds for row in rows] == [True, True, False]
    assert [cells(line)[1:5] for line in report(rows, [])[2:5]] == [
        ["1", "4", "1", "goal"],
        ["4", "4", "1", "limit"],
        ["5", "4", "1", "NEITHER"],
    ]


def test_both_queues_are_compared_in_tasks_an_hour():
    found = Comparison(20, Throughput(60, 5, seconds=30, cores=0.5), Throughput(4, 4, seconds=20, cores=0.3))
    assert cells(report([], [found])[2]) == ["20", "7,200", "720", "10.0", "5 / 60", "4 / 4", "0.5", "0.3"]


def test_costs_are_compared_within_each_round():
    assert Costs(small=[1, 2, 4], large=[2, 20, 4]).ratio == 2
