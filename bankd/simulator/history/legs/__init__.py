"""Check calls that involve transactions, currencies, holds, closings or recorded reversals (K23 to K63).

Both checkers use this package: the witness, which trusts log indexes, and the search, which does not.

The shortcuts for plain transfers assume that the order of payments does not affect the state, and that only a balance
can refuse a transfer. Account settings break both assumptions. So components with these features have their own steps:

    times.py       what the answers say about the time of the log
    bank.py        answer one command after the other, by the rules of the reference bank,
    books.py         its state, which is cheap to copy and has a clock for each account
    claims.py      group the answers by id, and give each call its place in the log instead of its times
    bounds.py      find wrong balances, passed bounds, ignored states and late value dates without a search, at any size
    holds.py       the same for holds and velocity limits
    log_order.py   search for an order that keeps the places; the witness wants to know if there is one, and the search
                   tries the same order with the real times

A write whose log index is not known is *doubtful*: it may take effect at any later index, or never. So is a hold that a
write of unknown outcome names. claims.py explains claims and places.

In a history of any size, the witness finds:
- an id that is decided at two indexes, a log order that real time forbids, and times that do not rise with the index
- a balance that the answers do not leave, such as half a transaction
- an entry after which an account has passed a bound, counting its holds (M2), or money that moves against a state (M7)
- a hold that ends twice, gives more than it has, or is captured or released although it never opened (M9)
- a change of a hold at or after the expiry time, and HOLD_NOT_OPEN for a hold that must be open (K40)
- `held` or `incoming` that the open holds do not add up to (M8)
- a velocity limit that is passed by what was paid or reserved since the account's limits were last set (M10)
- a day that is closed before it has ended, and a leg that takes effect with a value date in a closed period (K45, K46)
- credit that is spent at or after its `spend_until` (K54)

Every other wrong answer needs the search for an order within an entry, whose work is bounded. That is enough for a
dozen calls that share accounts in one entry, and for a few unknown outcomes. From the entry at which the witness gives
up, it counts the calls as not checked. The second checker finds nothing here without searching.

In three cases a wrong answer cannot be told from a right one. If no order fits then, the witness counts the later calls
as not checked, and the search is undecided:
- No answer gives the time of a write, while a hold of its accounts can be due, their credit or a period of their limits
  can end, or the day that it closes may or may not have ended.
- More than 1,000 holds can become due between two known entries, so that some expire later (K40).
- A transaction is refused with TOO_MANY_HOLDS, or the history has 900,000 holds (K42).

Limits: a history has no statements, GetHold, ListHolds, ListClosedPeriods, rows of expiries, `exceeded` or `beyond`, so
these are not checked. Nor are the fields that an id conflict names. Between two entries with known times, a read may
find a hold that becomes due in that interval open or expired, and its two accounts may disagree about that.
"""
