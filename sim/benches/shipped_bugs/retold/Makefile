CFLAGS = -O2 -Wall -Wextra
CORE = src/bugs.c src/kv.c src/raft.c src/service.c src/storage.c src/util.c

all: raftkv prove fuzz

raftkv: src/*.c src/*.h
	$(CC) $(CFLAGS) -o $@ src/*.c

prove fuzz: %: test/%.c test/sim.c test/sim.h $(CORE) src/*.h
	$(CC) $(CFLAGS) -o $@ $< test/sim.c $(CORE)

clean:
	rm -f raftkv prove fuzz
