# The test programs, and the targets that run them; a part of the Makefile.

# ---- what there is -----------------------------------------------------------
HEADERS := $(call sources,raft proto server client tests,h)
CORE_SRC := $(wildcard raft/*.c)
STATE_SRC := $(wildcard server/auth/*.c server/kv/*.c server/state/*.c)
# The same code with the claims that cost a scan (ASSERT_SLOW), for its tests.
RAFT_SLOW_A := $(B)/slow/libraft.a

# Each test_*.c below tests/<dir>/ is a program of its own; other .c files there
# are helpers that all tests of that directory link, but for main*.c and bench_*.c.
# Those that take longest come first, so that no processor waits for them.
# Sanitizers would falsify the work and the memory that hostile/ counts.
TEST_SRC := $(foreach d,sim $(if $(SAN),,hostile) raft proto server client bench,\
	$(wildcard tests/$(d)/test_*.c tests/$(d)/*/test_*.c))
TESTS := $(TEST_SRC:%.c=$(B)/%)
test_helpers = $(call objects,$(foreach f,\
	$(filter-out tests/$(1)/preload/%,$(call sources,tests/$(1),c)),\
	$(if $(filter test_% main% bench_%,$(notdir $(f))),,$(f))))
# What a test program of that directory links besides.
test_objects = $(B)/tests/clock.o $(test_helpers) \
	$(if $(filter server sim,$(1)),$(B)/tests/next_release.o)
FUZZERS := $(patsubst %.c,$(B)/%,$(wildcard tests/fuzz/fuzz_*.c))
SIM := $(if $(wildcard tests/sim/main.c),$(B)/sim)
# Programs with the rpc client side; they find pawld two directories up, and
# what they put in front of its C library in preload/.
E2E_PRELOADS := $(patsubst %.c,$(B)/%.so,$(wildcard tests/e2e/preload/*.c))
E2E_PROGRAMS := $(patsubst %.c,$(B)/%,$(wildcard tests/e2e/test_*.c tests/e2e/*/test_*.c))
E2E_TESTS := $(E2E_PROGRAMS) $(wildcard tests/e2e/test_*.sh tests/e2e/*/test_*.sh)
# Most of them wait, for timers and disks, so three run side by side; those whose
# figures docs/failures.md gives have the machine to themselves.
E2E_JOBS ?= 3
E2E_ALONE := $(filter %/test_failover %/test_stalls,$(E2E_TESTS))
KUBERNETES_TESTS := $(wildcard tests/kubernetes/test_*.sh)

# ---- how it is built ---------------------------------------------------------
$(B)/slow/%.o: %.c $(B)/flags
	@mkdir -p $(@D)
	$(COMPILE)

$(B)/slow/%.o: EXTRA_CFLAGS = -DPAWL_SLOW_ASSERTS
$(B)/tests/%.o: EXTRA_CFLAGS = $(CHECK_CFLAGS)
$(RAFT_SLOW_A): $(RAFT_SRC:%.c=$(B)/slow/%.o)

# pawld with one more level, for tests of upgrades: tests/next_release.h.
$(B)/tests/next/main.o: EXTRA_CFLAGS = -Dthis_release=next_release
$(B)/tests/next/main.o: server/daemon/main.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)
$(B)/tests/next/pawld: $(B)/tests/next/main.o $(B)/tests/next_release.o \
		$(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK)

# Without the clock of tests, which stands still while the program waits for a processor.
$(B)/pawl-bench: $(B)/tests/bench/main.o $(call test_helpers,bench) $(PROTO_A)
	$(LINK) -lm

# tests/bench/micro/bench_x.c measures one part alone.
bench-programs: $(B)/pawl-bench $(patsubst tests/bench/micro/%.c,$(B)/%,\
	$(wildcard tests/bench/micro/bench_*.c))
$(B)/bench_%: $(B)/tests/bench/micro/bench_%.o $(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK) -lm

# The simulator has these system calls go to simulated disks and clocks. Nothing
# of pawl is replaced by its name: what has another implementation there is left
# out of the archive, so a function that is missing fails the link.
COMMA := ,
SIM_WRAP := $(patsubst %,-Wl$(COMMA)--wrap=%,open close read write pread pwrite \
	fsync fdatasync ftruncate fstat stat sync_file_range access rename unlink \
	mkdir statvfs posix_fallocate flock clock_gettime getrandom pthread_cond_timedwait \
	__open_2 __read_chk __pread_chk)
SIM_OWN := server/base/worker.c server/base/looptimer.c \
	$(wildcard proto/rpc/*.c proto/h2/*.c)
SIM_A := $(B)/libsim.a
$(SIM_A): $(call objects,$(filter-out $(SIM_OWN),$(SERVER_SRC) $(PROTO_SRC))) $(GEN_C:.c=.o)
$(B)/tests/sim/main.o: EXTRA_CFLAGS = -DPAWL_COMMIT=\"$(COMMIT)\"
$(B)/tests/sim/main.o: $(B)/commit
$(B)/sim: $(B)/tests/sim/main.o $(call test_objects,sim) $(SIM_A) $(RAFT_SLOW_A)
	$(LINK) $(SIM_WRAP)

# The search for hostile requests counts the basic blocks of these folders, and the
# calls of these functions. Its objects come first, so they replace the archives'.
COUNTED := proto/h2 proto/rpc $(addprefix server/,api request locks monitor auth kv node node/reports state statedb watch)
COUNTED_OBJ := $(patsubst %.c,$(B)/counted/%.o,$(wildcard $(COUNTED:=/*.c)))
COUNTED_WRAP := $(patsubst %,-Wl$(COMMA)--wrap=%,memcpy memmove memcmp \
	protobuf_c_message_pack sqlite3_step)
$(B)/counted/%.o: EXTRA_CFLAGS = -fsanitize-coverage=trace-pc -U_FORTIFY_SOURCE
$(B)/counted/%.o: %.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

$(TESTS) $(E2E_PROGRAMS): $(B)/tests/suite.o
# What each kind of test links: tests_of DIRECTORY.
tests_of = $(filter $(B)/tests/$(1)/%,$(TESTS))
$(call tests_of,raft): $(B)/%: $(B)/%.o $(call test_objects,raft) $(RAFT_SLOW_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,proto): $(B)/%: $(B)/%.o $(call test_objects,proto) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,server): $(B)/%: $(B)/%.o $(call test_objects,server) $(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,client): $(B)/%: $(B)/%.o $(call test_objects,client) $(CTL_A) $(CLIENT_A) $(PROTO_A)
	$(LINK) $(CTL_LIBS) $(CHECK_LIBS)
$(call tests_of,sim): $(B)/%: $(B)/%.o $(call test_objects,sim) $(SIM_A) $(RAFT_SLOW_A)
	$(LINK) $(SIM_WRAP) $(CHECK_LIBS)
$(call tests_of,hostile): $(B)/%: $(B)/%.o $(call test_helpers,hostile) $(COUNTED_OBJ) \
		$(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(COUNTED_WRAP) $(CHECK_LIBS)
$(E2E_PROGRAMS): $(B)/%: $(B)/%.o $(call test_objects,e2e) $(CTL_A) $(CLIENT_A) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(B)/tests/%.so: tests/%.c $(B)/flags
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(CPPFLAGS_ALL) -std=c11 $(WARN) $(CFLAGS) $(WERROR) \
		-fPIC -shared -MD -MP -o $@ $<
$(E2E_PROGRAMS): | $(E2E_PRELOADS)
$(call tests_of,bench): $(B)/%: $(B)/%.o $(call test_objects,bench) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
# tests/fuzz/replay.c runs kept inputs; with CC=clang SAN=-fsanitize=fuzzer,address
# the fuzzer's own main takes its place.
$(B)/tests/fuzz/fuzz_%: $(B)/tests/fuzz/fuzz_%.o \
		$(if $(findstring fuzzer,$(SAN)),,$(B)/tests/fuzz/replay.o) \
		$(SERVER_A) $(CTL_A) $(CLIENT_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(CTL_LIBS)

# ---- checks -----------------------------------------------------------------
# Every test runs, whatever the others do; count-tests then adds up and fails
# if one failed. Its line of counts comes last.
check: check-units check-layers check-headers check-rules $(if $(SAN),,check-reference) ## unit tests, layers, headers: two minutes on two cores
	@scripts/count-tests $(TESTS:%=%.log)

test-programs: $(TESTS) $(SIM) $(E2E_PROGRAMS) ## only build the tests

check-units: $(TESTS:%=%.ran) # what `make coverage` runs

%.ran: %
	@scripts/run-test $<.log $<

# Tests tagged as slow would compute for minutes here, and the others run the same
# code.
ASAN := B=build/asan SAN="-fsanitize=address,undefined -fno-sanitize-recover=undefined"
check-asan: ## the same with address and undefined sanitizers
	+@CK_EXCLUDE_TAGS=slow $(MAKE) --no-print-directory check $(ASAN)

# The core, the state machine and the simulator have one thread: nothing for it to
# see there.
check-tsan: ## tests of what has threads, with the thread sanitizer
	+@$(MAKE) --no-print-directory check B=build/tsan SAN=-fsanitize=thread \
		TEST_SRC="$(filter-out $(addprefix tests/,raft/% sim/% server/kv/% \
			server/state/%),$(TEST_SRC))"

coverage: ## lines and branches that the unit tests reach, by folder: five minutes
	@find build/coverage -name '*.gcda' -delete 2>/dev/null || true
	+@$(MAKE) --no-print-directory check-units B=build/coverage SAN=--coverage
	@scripts/coverage build/coverage

check-layers: $(call objects,$(CORE_SRC) $(STATE_SRC)) ## who includes whom, and what pure code links to
	@scripts/check-layers $(if $(SAN),--san) --core $(call objects,$(CORE_SRC)) \
		--state $(call objects,$(STATE_SRC))

check-reference: $(PROGRAMS) ## docs/reference/ and the man pages are current
	@B=$(B) scripts/reference --check

check-rules: ## each rule of etcd that is cited is in docs/etcd-behaviour.md
	@scripts/check-rules

check-headers: $(HEADERS:%=$(B)/%.ok) $(B)/pawl.h.alone.ok ## each header compiles on its own

$(B)/%.h.ok: %.h $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	@printf '#include "%s"\n' $< | $(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) \
		$(WERROR) $(CHECK_CFLAGS) -MD -MP -MT $@ -MF $@.d -fsyntax-only -x c -
	@touch $@

# What is installed must do without our flags and directories, and for C++.
$(B)/pawl.h.alone.ok: client/pawl.h
	@echo '#include "client/pawl.h"' | \
		$(CC) -std=c99 -Wall -Wextra -pedantic -Werror -fsyntax-only -x c -
	@if command -v $(CXX) >/dev/null; then echo '#include "client/pawl.h"' | \
		$(CXX) -Wall -Wextra -pedantic -Werror -fsyntax-only -x c++ -; fi
	@touch $@

check-sim: $(SIM) ## simulated clusters: two minutes; TIME=8h JOBS=2; SEED=0x5eed RUNS=1: one again
	@for sim in $(SIM); do \
		$$sim $(if $(TARGET),--target $(TARGET)) $(if $(SEED),--seed $(SEED)) \
			$(if $(RUNS),--runs $(RUNS)) $(if $(TIME),--time $(TIME)) \
			$(if $(JOBS),--jobs $(JOBS)); done

# Tests with leases of a second cannot wait for a disk that other programs keep busy.
# So the data is in memory if 4 GiB are free there, and programs can run from there.
TEST_TMPDIR = $(shell findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | \
	awk '{ ok = $$1 >= 2^32 && !/noexec/ } END { print ok ? "/dev/shm" : "/tmp" }')
check-crowd check-differential check-e2e check-large check-mutants check-sdk: export TMPDIR ?= $(TEST_TMPDIR)

check-e2e: $(PROGRAMS) $(PAWL_SO) $(B)/tests/next/pawld $(E2E_PROGRAMS) $(E2E_PRELOADS)
check-e2e: ## real servers, real sockets, kill -9: minutes
	@scripts/deps --e2e
	@run() { printf '%s\n' "$$@" | B=$(B) xargs -P "$$jobs" -I{} sh -c \
		't={}; exec scripts/run-test $(B)/$${t#$(B)/}.log $$t'; }; \
	jobs=1; run $(E2E_ALONE); \
	jobs=$(E2E_JOBS); run $(filter-out $(E2E_ALONE),$(E2E_TESTS))
	@scripts/count-tests $(foreach t,$(E2E_TESTS),$(B)/$(t:$(B)/%=%).log)

check-crowd: $(PROGRAMS) $(B)/tests/e2e/faults/test_crowd
check-crowd: ## 1,000 clients with locks and counters under faults: half an hour; TIME=5m; their logins last TOKEN_TTL=3s
	@TIME=$(or $(TIME),30m) TOKEN_TTL=$(or $(TOKEN_TTL),3s) $(B)/tests/e2e/faults/test_crowd

check-large: $(PROGRAMS) $(addprefix $(B)/tests/,e2e/test_large_work e2e/test_leases \
		server/kv/test_compact)
check-large: ## very many keys, revisions and leases; prints the delays of others: five minutes
	@set -e; for n in 1 3; do export MEMBERS=$$n; echo "== MEMBERS=$$n"; \
		KEYS=300000 VALUE_BYTES=256 REVISIONS=500000 $(B)/tests/e2e/test_large_work; \
		KEYS=150000 LEASES=100000 CK_INCLUDE_TAGS=many $(B)/tests/e2e/test_leases; \
	done
	@UPDATES=1000000 $(B)/tests/server/kv/test_compact

ETCD_3_7 := build/bench/etcd
ETCDUTL_3_7 := build/bench/etcdutl
$(ETCD_3_7): tests/bench/etcd/go.mod
	go -C tests/bench/etcd build -o $(CURDIR)/$@ go.etcd.io/etcd/server/v3
$(ETCDUTL_3_7): tests/bench/etcd/go.mod
	go -C tests/bench/etcd build -o $(CURDIR)/$@ go.etcd.io/etcd/etcdutl/v3
build/bench/kube: tests/bench/etcd/go.mod tests/bench/etcd/kube/main.go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ ./kube

DIFFERENTIAL := $(B)/tests/e2e/differential
check-differential: $(PROGRAMS) $(DIFFERENTIAL)/test_differential \
		$(DIFFERENTIAL)/test_round_trip $(if $(ETCD),,$(ETCD_3_7) $(ETCDUTL_3_7))
check-differential: ## 10,000 random sequences to pawld and etcd 3.7, 60 stores there and back (needs Go): half an hour; ROUNDS=100 STORES=6
	@set -e; $(if $(ETCD),,export ETCD=$(CURDIR)/$(ETCD_3_7) ETCDUTL=$(CURDIR)/$(ETCDUTL_3_7);) \
		STORES=$(or $(STORES),60) $(DIFFERENTIAL)/test_round_trip; \
		ROUNDS=$(or $(ROUNDS),10000) $(DIFFERENTIAL)/test_differential

check-clients: $(PROGRAMS) ## etcd's clients in several languages, and Kubernetes; CLIENTS="go java": some
	@B=$(B) tests/clients/run $(CLIENTS)

check-sdk-quick: $(PROGRAMS) ## linters and own tests of the libraries for Python, Go and Java; LANGUAGES="go java": some
	@B=$(B) tests/sdk/run quick

check-sdk: $(PROGRAMS) $(PAWL_SO) ## the same, then all libraries in the same scenarios with faults, and their planted bugs: a quarter of an hour
	@B=$(B) tests/sdk/run quick scenarios mutants

bench-sdk: $(PROGRAMS) $(PAWL_SO) ## increments and the passing on of a lock, for each library beside etcd's Go client
	@B=$(B) tests/sdk/run bench

check-ui: $(PROGRAMS) ## the page for operators in a browser (needs chromium and npm): a minute
	@B=$(B) tests/ui/run

check-kubernetes: $(PROGRAMS) ## the manifests, kubeadm and several clusters, with a real API server (needs root and micromamba): three minutes
	@scripts/deps --e2e openssl
	@for t in $(KUBERNETES_TESTS); do B=$(B) scripts/run-test $(B)/$$t.log $$t; done
	@scripts/count-tests $(KUBERNETES_TESTS:%=$(B)/%.log)

check-platforms: ## `make check` in a bare Debian 12 and 13, with gcc and clang, and on arm64 (needs root); PLATFORMS=arm64: some
	@tests/platforms/run $(PLATFORMS)

check-fuzz: ## replay the kept inputs of every fuzz target, in the build of check-asan
	+@$(MAKE) --no-print-directory replay-fuzz $(ASAN)

replay-fuzz: $(FUZZERS)
	@for f in $(FUZZERS); do \
		name=$${f##*/fuzz_}; scripts/corpus unpack $$name $(B)/corpus/$$name && \
		$$f $(B)/corpus/$$name || exit 1; done

FUZZ = hostile $(patsubst tests/fuzz/fuzz_%.c,%,$(wildcard tests/fuzz/fuzz_*.c))
FUZZ_PARSERS = $(filter-out hostile,$(FUZZ))
FUZZ_SECONDS = $(shell echo '$(or $(TIME),10m)' | sed 's/h/*3600/; s/m/*60/; s/s//')

fuzz: $(if $(filter hostile,$(FUZZ)),fuzz-hostile) $(if $(FUZZ_PARSERS),fuzz-parsers)
fuzz: ## hostile requests, and each fuzz target with sanitizers (needs clang); TIME=10m each; FUZZ="h2 hostile": some

fuzz-hostile: $(B)/tests/hostile/test_hostile
	@$< $(or $(SEED),$$(date +%s)000) $$(($(FUZZ_SECONDS)))

fuzz-parsers:
	+@$(MAKE) --no-print-directory CC=clang B=build/fuzz \
		SAN="-fsanitize=fuzzer,address,undefined -fno-sanitize-recover=undefined" \
		$(FUZZ_PARSERS:%=build/fuzz/tests/fuzz/fuzz_%)
	@for f in $(FUZZ_PARSERS); do \
		found=build/fuzz/found/$$f; mkdir -p $$found; \
		scripts/corpus unpack $$f build/fuzz/corpus/$$f || exit 1; \
		build/fuzz/tests/fuzz/fuzz_$$f -max_total_time=$$(($(FUZZ_SECONDS))) \
			-artifact_prefix=$$found- $$found build/fuzz/corpus/$$f \
			>$$found.log 2>&1 || { tail -n 60 $$found.log; exit 1; }; \
		echo "$$f: $$(tail -n 1 $$found.log)"; done

check-mutants: ## known bugs, planted one by one: do the tests see them? MUTANT=A01: one
	@MUTANT="$(MUTANT)" SAMPLE="$(SAMPLE)" scripts/check-mutants

hazards: ## known bugs of such stores: which tests and planted bugs show each
	@scripts/hazards

bench: ## pawl and etcd side by side; QUICK=1: three minutes; DATA=2G: also much data
	@scripts/bench

.PHONY: bench bench-programs bench-sdk check-sdk check-sdk-quick check check-asan check-clients check-crowd \
	check-differential check-e2e check-fuzz check-headers check-large check-layers check-mutants \
	check-kubernetes check-platforms check-reference check-rules check-sim check-tsan check-ui check-units coverage fuzz fuzz-hostile \
	fuzz-parsers hazards replay-fuzz test-programs
