CREATE TABLE accounts (
    customer      text PRIMARY KEY,
    -- The orders that the customer has been charged for.
    charges       text[] NOT NULL DEFAULT '{}',
    -- Incremented by each worker that acquires the account's lease.
    fencing_token bigint NOT NULL DEFAULT 0
);

-- Accepted orders. A row stays until its order is charged.
CREATE TABLE outbox (
    customer text REFERENCES accounts,
    order_id text,
    PRIMARY KEY (customer, order_id)
);

INSERT INTO accounts (customer) VALUES ('alice'), ('bob');
