"""A plan with every kind of line."""

EVERY_LINE = """\
seed 42
nodes n1 n2 n3 n4
joining n4
upgraded n1
clients 3
safety 40s
idle 10s
product heartbeat=100ms election_timeout=1s segment_bytes=65536 waiting_calls_max=1000 snapshot_every=100000 snapshot_every_bytes=67108864
limits entry_bytes_max=1048576 append_bytes_max=1048576 inflight_messages_max=64 inflight_bytes_max=16777216 uncommitted_bytes_max=67108864 reads_waiting_max=1024 snapshot_chunk_bytes=524288 history_file_rows=262144 snapshot_rows=262144 near_read_rounds_max=32
network delay_min=100us delay_max=5ms loss_max=0ppm duplicate_max=0ppm reorder_max=0ppm
disk write_max=100us sync_max=2ms slow_sync=0ppm
traits n1 drift=-20ppm wall_offset=-3s turn=1ms
traits n2 drift=0ppm wall_offset=0s turn=0s
traits n3 drift=0ppm wall_offset=0s turn=0s
traits n4 drift=0ppm wall_offset=0s turn=0s
at 0.1s client 1 open a1 1000 open-1
at 0.1s client 2 open a2 0
at 0.3s client 2 move tx-17 a1 a2 500
at 1.25s for 3s partition n1>n2 n2>n1
at 1.300000001s client 1 move tx-18 a1 a2 1 tx-19 a2 a1 2
at 2s for 20ms storm n1>n3 loss=500000ppm duplicate=1ppm delay_max=300ms
at 2.1s for 1.5s crash n3 power
at 2.2s for 1.5s crash n3 operations=7
at 3s clock-jump n1 by=-3600s
at 3.5s for 10s add-node n4 learner
at 4s for 1s older-copy n2 taken=2.5s
at 5s for 100ms failing-disk n2 fsync_dir
at 6s for 100ms full-disk n2 noticed
at 7s client 1 balance a1 at_least
at 8s client 2 outcome tx-17 linearizable
at 9s for 10s replace-node n1 n4
at 20s for 10s remove-node n2
at 21s for 100ms upgrade n2
at 22s for 100ms downgrade n1
at 23s for 10s raise-version
at 23.5s client 1 submit tx h-1 hold a1 a2 9 expires_in_ms=250 tx c-1 capture a1 a2 4 hold=h-1 keep_open release a1 a2 0 hold=h-1 rest update a1 velocity=in,week,-60,,3;out,day,0,500,
at 23.6s client 2 ask holds stale account=a1 limit=2
at 23.7s client 1 submit tx end close_period 2023-10-31 tx late transfer a1 a2 1 value_date=2023-10-31
at 24s client 1 move tx-20 a1 a2 3 memo=rent reference=7 tx-21 a2 a1 4 reverses=tx-20
at 25s client 1 submit caller=ann unforced=a2 tx t-22 labels.till=7 currency JPY exponent=0 open y1 currency=JPY floor=-5 tx t-23 transfer a1 a2 9 up_to check a1 balance_max=0 update a1 state=closed
at 26s client 2 move caller=bob tx-24 y1 y2 5 currency=JPY
at 27s client 2 ask sums stale prefix=y labels.tier=gold
stays-down n3
"""  # noqa: E501
