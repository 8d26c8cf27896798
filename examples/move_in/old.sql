-- The ledger that move.py reads, with a row for each thing that old data tends to have. All times are UTC.

CREATE TABLE accounts (id INTEGER PRIMARY KEY, created_at TIMESTAMP NOT NULL, kind TEXT NOT NULL, name TEXT);
CREATE TABLE entries (id INTEGER PRIMARY KEY, created_at TIMESTAMP NOT NULL, memo TEXT, refund_of INTEGER);
CREATE TABLE legs (entry INTEGER, place INTEGER, payer INTEGER, payee INTEGER, cents BIGINT, PRIMARY KEY (entry, place));
CREATE TABLE holds (
    id INTEGER PRIMARY KEY, created_at TIMESTAMP NOT NULL, payer INTEGER, payee INTEGER, cents BIGINT,
    expires_at TIMESTAMP, ended_at TIMESTAMP
);

INSERT INTO accounts VALUES
    (1, '2023-01-02 08:00:00', 'outside', 'Card processor'),
    (2, '2023-01-02 08:00:00', 'fees', 'Our fees'),
    (3, '2023-01-02 08:00:00', 'shop', 'Rivera Cycles'),
    (4, '2023-03-14 09:30:00', 'wallet', 'Ann Keller');

INSERT INTO entries VALUES
    (1, '2023-03-14 09:30:00', 'Top-up', NULL),
    (2, '2024-05-06 17:45:10', 'Helmet
and lights', NULL),
    (3, '2024-05-20 11:00:00', 'Lights returned', 2),
    (4, '2024-05-21 10:00:00', 'Free check-up', NULL),
    (5, '2024-05-31 23:59:59', 'Chargeback', NULL),
    (6, '2025-02-03 12:00:00', NULL, NULL);

INSERT INTO legs VALUES
    (1, 1, 1, 4, 10000),
    (2, 1, 4, 3, 7700), (2, 2, 4, 2, 300),
    (3, 1, 3, 4, 2000), (3, 2, 2, 4, 0),
    (4, 1, 4, 3, 0),
    (5, 1, 1, 4, -10000), -- This overdraws the wallet.
    (6, 1, 1, 4, 20000);

INSERT INTO holds VALUES
    (1, '2023-06-01 10:00:00', 4, 3, 5000, '2023-06-08 10:00:00', NULL),
    (2, '2024-05-01 10:00:00', 4, 3, 8000, NULL, '2024-05-06 17:45:10'),
    (3, '2025-02-04 10:00:00', 4, 3, 12000, NULL, NULL);
