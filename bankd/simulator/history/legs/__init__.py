"""Judge the parts of a history that have transactions, currencies, holds, closings or recorded reversals (K23 to K46).

The shortcuts for plain transfers rely on sums: it does not matter in which order money moved, and only a balance can
refuse a transfer. Settings break both. So these parts use none of them, and have their own steps:

    times.py       what the answers say about the time of the log
    bank.py        answer one command after the other, by the rules of the reference bank,
    books.py         whose values are cheap to copy here, and which gets a clock for each account
    claims.py      file the answers by id, and give each call its place in the log instead of its times
    bounds.py      find wrong balances, passed bounds, ignored states and late value dates without a search, at any size
    holds.py       the same for holds and velocity limits
    log_order.py   search for an order that keeps the places; the witness wants to know if there is one, and the search
                   tries the same order with the real times
"""
