"""Jobs that run round-robin."""

from functools import partial

from bankd.storage.replica.jobs import JobQueue, io_step, run_steps


def test_a_short_job_ends_within_a_long_one_and_each_gets_its_own_errors():
    queue, done = JobQueue(jobs_max=2), []

    def job(name, texts):
        for text in texts:
            try:
                done.append((name, (yield from io_step(partial(int, text)))))
            except ValueError:
                done.append((name, "failed"))

    queue.put(partial(queue.in_round_robin, job("long", "1x3")))
    queue.put(partial(queue.in_round_robin, job("short", "1")))
    while (work := queue.next_work()) is not None:
        run_steps(work)
    assert done == [("long", 1), ("short", 1), ("long", "failed"), ("long", 3)]
