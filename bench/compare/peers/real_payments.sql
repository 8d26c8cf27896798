-- Payments as applications send them: with a currency, a memo, their caller, and a reference and labels to find them by.
-- They have tables of their own, so that the plain payments of schema.sql do not pay for these columns.

CREATE TABLE wallets (LIKE accounts INCLUDING ALL, currency text NOT NULL) WITH (fillfactor = 50);
CREATE TABLE real_transfers (
    LIKE transfers INCLUDING ALL, currency text NOT NULL, reference text, memo text, labels jsonb, caller text NOT NULL
);
CREATE TABLE real_checkouts (
    LIKE checkouts INCLUDING ALL, currency text NOT NULL, reference text, memo text, labels jsonb, caller text NOT NULL
);
CREATE INDEX ON real_transfers (reference);
CREATE INDEX ON real_checkouts (reference);
-- The bank finds a payment by any label, and so does `labels @> '{"cart": "7"}'` here. jsonb_path_ops is the smaller and
-- faster kind of GIN index. A commit only appends to the index's pending list, which is merged later.
CREATE INDEX ON real_transfers USING gin (labels jsonb_path_ops);
CREATE INDEX ON real_checkouts USING gin (labels jsonb_path_ops);

-- Like `transfer`. Each account must have the currency.
CREATE FUNCTION real_transfer(new_id uuid, debited integer, credited integer, moved bigint, code text, order_id text, note text, tags jsonb)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO real_transfers VALUES (new_id, debited, credited, moved, true, code, order_id, note, tags, current_user)
    ON CONFLICT (id) DO NOTHING;
    IF NOT FOUND THEN
        RETURN (SELECT succeeded FROM real_transfers WHERE id = new_id);
    END IF;
    -- All transfers lock their accounts in the order of the numbers, so they never deadlock.
    IF debited < credited THEN
        UPDATE wallets SET balance = balance - moved WHERE id = debited AND currency = code AND balance - held >= moved;
        IF FOUND THEN
            UPDATE wallets SET balance = balance + moved WHERE id = credited AND currency = code;
            IF FOUND THEN RETURN true; END IF;
            RAISE EXCEPTION 'there is no account %', credited;
        END IF;
    ELSE
        UPDATE wallets SET balance = balance + moved WHERE id = credited AND currency = code;
        IF NOT FOUND THEN RAISE EXCEPTION 'there is no account %', credited; END IF;
        UPDATE wallets SET balance = balance - moved WHERE id = debited AND currency = code AND balance - held >= moved;
        IF FOUND THEN RETURN true; END IF;
        UPDATE wallets SET balance = balance - moved WHERE id = credited AND currency = code;
    END IF;
    UPDATE real_transfers SET succeeded = false WHERE id = new_id;
    RETURN false;
END $$;

-- Like `checkout`. Each account must have the currency.
CREATE FUNCTION real_checkout(new_id uuid, debited integer, credited integer[], moved bigint[], code text, order_id text, note text, tags jsonb)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    total bigint := (SELECT sum(amount) FROM unnest(moved) AS amount);
BEGIN
    INSERT INTO real_checkouts VALUES (new_id, debited, credited, moved, true, code, order_id, note, tags, current_user)
    ON CONFLICT (id) DO NOTHING;
    IF NOT FOUND THEN
        RETURN (SELECT succeeded FROM real_checkouts WHERE id = new_id);
    END IF;
    IF credited[1] < debited THEN  -- accounts are locked in the order of their numbers
        PERFORM FROM wallets WHERE id = credited[1] FOR NO KEY UPDATE;
    END IF;
    UPDATE wallets SET balance = balance - total WHERE id = debited AND currency = code AND balance - held >= total;
    IF NOT FOUND THEN
        UPDATE real_checkouts SET succeeded = false WHERE id = new_id;
        RETURN false;
    END IF;
    FOR leg IN 1 .. cardinality(credited) LOOP
        UPDATE wallets SET balance = balance + moved[leg] WHERE id = credited[leg] AND currency = code;
        IF NOT FOUND THEN RAISE EXCEPTION 'there is no account %', credited[leg]; END IF;
    END LOOP;
    RETURN true;
END $$;
