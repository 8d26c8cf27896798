"""Judge what clients of a bank asked and were answered: could one bank that keeps its promises have answered so?

A history is a list of `Record`s, one for each call: what was asked, when, and the answer (`records.py`). Files hold one
as a JSON object a line (`json_lines.py`). `command.py` is `bankd check-history`. Two
checkers judge a history:

**By log index** (`witness.py`). Most answers name the log entry that decided them. So the order is known, and a replay
finds every answer that is wrong in it.

    evidence.py      file answers by id and log index; two answers that contradict each other are findings
    real_time.py     compare the order of the log with that of calls and returns
    replay.py        replay the log: `decisions.py` has the rules of the bank,
    entry_order.py   finds an order for commands that share an entry,
    hypotheses.py    and tracks which writes of unknown outcome may have taken effect

**By search** (`linearizability.py`). The indexes could be wrong, or missing. Is there any order that real time allows
in which one bank gives these answers? A write without an answer took effect at any time after its call, or never. The
steps, from cheap to thorough:

    calls.py         split the calls into parts that share no account and no id
    bank.py          a bank that answers one command after the other
    effects.py       what all answers about an id say together: its outcome, and when it was decided
    proposal.py      propose an order, and accept it only if `bank.py` gives every answer in it:
    unknown.py         which writes of unknown outcome took effect?
    readings.py        which writes can have come before a balance that was read?
    ordering.py        an order in which all of that is true
    all_orders.py    if none is found, try all orders, up to a bound

Money is what makes this fast. A register only says who wrote last. A balance is a sum, and few sets of writes add up
to it.

That holds for plain transfers only. In both checkers, the parts of a history that have transactions or holds take
the steps in `legs/`, with the rules of the reference bank (`simulator/reference`).

No rule of the bank is shared with `bankd.core.ledger`, which the checkers would otherwise repeat the mistakes of. The
two checkers have their own rules for plain transfers. Only answers without a log index (`effects.py`, `readings.py`)
and transactions are judged by the same code.
"""
