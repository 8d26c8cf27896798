"""Check a history of client calls: could a correct bank have given these answers?

A history is a list of `Record`s, one for each call, with its request, its times and its answer (`records.py`). A
history file has one JSON object on each line (`json_lines.py`). `command.py` implements `bankd check-history`. There
are two checkers:

**By log index**, called the witness (`witness.py`). Most answers name the log entry that decided them. So the order is
known, and a replay finds every answer that is wrong in that order.

    evidence.py      group answers by id and log index, and report answers that contradict each other
    real_time.py     compare the order of the log with that of calls and returns
    replay.py        replay the log: `decisions.py` has the rules of the bank,
    entry_order.py   finds an order for commands that share an entry,
    hypotheses.py    and tracks which writes of unknown outcome may have taken effect

**By search** (`linearizability.py`). The indexes could be wrong, or missing. Is there any order that real time allows
in which one bank gives these answers? A write without an answer took effect at any time after its call, or never. The
steps, from cheap to thorough:

    calls.py         split the calls into components that share no account and no id
    bank.py          a bank that answers one command after the other
    effects.py       what all answers about an id say together: its outcome, and when it was decided
    proposal.py      propose an order, and accept it only if `bank.py` gives every answer in it:
    unknown.py         which writes of unknown outcome took effect?
    readings.py        which writes can have come before a balance that was read?
    ordering.py        an order in which all of that is true
    all_orders.py    if none is found, try all orders, up to a bound

The search is faster for a bank than for a register. A register's value shows only the last write. A balance is the sum
of all earlier writes, and few sets of writes add up to it.

That holds for plain transfers only. In both checkers, the components of a history that have transactions or holds take
the steps in `legs/`, with the rules of the reference bank (`simulator/reference`).

The checkers share no rule with `bankd.core.ledger`, so that they do not repeat its mistakes. Each checker also has its
own rules for plain transfers. The two share code only for transactions, and for answers without a log index
(`effects.py`, `readings.py`).

These terms recur:

- A *component* is a group of calls that shares no account and no id with the rest of the history (`calls.py`).
- A *finding* is a violation: an answer that no correct bank could have given.
- A *decision* is a command with its answer (`decisions.py`).
- An *unknown write* is a write that got no answer. A *hypothesis* is a set of unknown writes that are assumed to have
  taken effect (`hypotheses.py`).
- The writes of log index i have the *position* 2i in the log. The reads of that index have 2i+1, because a read sees
  whole entries (`real_time.py`).
- A *cost* is a heuristic penalty without a unit. The less likely an assumption is, the more it costs.
"""
