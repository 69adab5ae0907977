# The test programs, and the targets that run them; a part of the Makefile.

# ---- sources -----------------------------------------------------------------
# The headers of tests/spec/ need bounds from the file that includes them. musl.h needs musl.
HEADERS := $(filter-out tests/spec/% tests/platforms/%,$(call sources,raft proto server client tests,h))
CORE_SRC := $(wildcard raft/*.c)
STATE_SRC := $(call sources,server/auth server/kv server/state,c)
# The tests of raft/ use a build with ASSERT_SLOW, whose assertions scan the whole log.
RAFT_SLOW_A := $(B)/slow/libraft.a

# Each test_*.c below tests/<dir>/ is a program of its own. The other .c files there,
# except for main*.c, are helpers that all tests of that directory link.
# The directories with the longest tests come first, so that no CPU is idle at the
# end. Sanitizers would falsify the work and the memory that hostile/ counts.
test_files = $(wildcard $(foreach d,$(1),$(foreach s,/ /*/ /*/*/,tests/$(d)$(s)test_*.$(2))))
TEST_SRC := $(call test_files,sim $(if $(SAN),,hostile) client proto raft server bench,c)
TESTS := $(TEST_SRC:%.c=$(B)/%)
test_helpers = $(call objects,$(foreach f,\
	$(filter-out tests/$(1)/preload/%,$(call sources,tests/$(1),c)),\
	$(if $(filter test_% main%,$(notdir $(f))),,$(f))))
# test_objects DIRECTORY: the objects that each test program of that directory links.
test_objects = $(test_helpers) $(if $(filter client proto server,$(1)),$(B)/tests/clock.o) \
	$(if $(filter bench e2e,$(1)),$(B)/tests/real_clock.o) \
	$(if $(filter e2e proto server,$(1)),$(B)/tests/wire.o) \
	$(if $(filter server sim,$(1)),$(B)/tests/next_release.o)
FUZZERS := $(patsubst %.c,$(B)/%,$(wildcard tests/fuzz/fuzz_*.c))
SIM := $(B)/sim
# End-to-end programs run the pawld of their own build. With the libraries of preload/,
# they replace functions of the C library in pawld.
E2E_PRELOADS := $(patsubst %.c,$(B)/%.so,$(wildcard tests/e2e/preload/*.c))
E2E_PROGRAMS := $(patsubst %.c,$(B)/%,$(call test_files,e2e,c))
# tests/e2e/README.md explains why these tests cannot run with sanitizers.
E2E_UNSANITIZED := $(patsubst %,tests/e2e/%.sh,limits/test_hostile_callers \
	limits/test_small_container limits/test_unauthenticated sites/test_small_third \
	security/test_hardening)
IS_SANITIZED := $(findstring -fsanitize=,$(SAN))
E2E_TESTS := $(filter-out $(if $(IS_SANITIZED),$(E2E_UNSANITIZED),tests/e2e/sanitizers/%),\
	$(E2E_PROGRAMS) $(call test_files,e2e,sh))
E2E_WRAPPER := $(if $(IS_SANITIZED),scripts/run-sanitized)
# Most end-to-end tests wait for timers and disks, so several run side by side. The tests
# that check the time limits of docs/recover/failures.md run alone.
E2E_JOBS ?= 3
E2E_ALONE := $(filter %/test_failover %/test_stalls,$(E2E_TESTS))

# DIR=server/kv selects the tests below tests/server/kv/. It may list several folders, and
# single programs such as raft/test_log. An environment variable with this common name is ignored.
ONLY := $(if $(filter command,$(origin DIR)),$(patsubst %/,%,$(DIR:tests/%=%)))
tests_in = $(filter $(foreach t,$(B)/tests tests,$(t)/$(1)/% $(t)/$(1) $(t)/$(1).sh),$(2))
selected = $(if $(ONLY),$(foreach d,$(ONLY),$(call tests_in,$(d),$(1))),$(1))
folders_of = $(sort $(patsubst tests/%/,%,$(dir $(1:$(B)/%=%))))
require_tests = $(strip $(foreach d,$(ONLY),$(if $(call tests_in,$(d),$(1)),,\
	$(error make $@ has no tests in tests/$(d). DIR can be: $(call folders_of,$(1))))))

# A run fails if more tests than this are skipped. The limit is higher without root, and
# where the tests cannot install the tools that they need.
ifndef SKIPS_MAX
SKIPS_MAX := $(shell [ '$(INSTALL_PACKAGES)' != no ] && [ "$$(id -u)" = 0 ] && \
	command -v apt-get >/dev/null && echo 3 || echo 10)
endif
export SKIPS_MAX

# ---- how the tests are built -------------------------------------------------
# There are hundreds of test programs, so they are linked with mold if it is installed, and can
# link with this compiler: Debian 13's mold cannot read a linker script of GCC 16.
# Without --no-fork, mold may return while its child process still has the program open.
# A test that starts then fails with "Text file busy".
ifndef TEST_LDFLAGS
TEST_LDFLAGS := $(shell mold="-fuse-ld=mold -Wl,--no-fork" out=$$(mktemp); \
	echo 'int main(void) {}' | $(CC) $$mold -x c -o "$$out" - 2>/dev/null && echo "$$mold"; rm -f "$$out")
endif
$(B)/tests/% $(B)/sim: private LINK += $(TEST_LDFLAGS)

$(B)/tests/server/locks/test_lock: private LINK += -Wl,--wrap=kv_get
$(B)/tests/server/recovery/test_replace: private LINK += -Wl,--wrap=rename,--wrap=fsync

$(B)/slow/%.o: %.c $(B)/flags
	@mkdir -p $(@D)
	$(COMPILE)

$(B)/slow/%.o: EXTRA_CFLAGS = -DPAWL_SLOW_ASSERTS
$(B)/tests/%.o: EXTRA_CFLAGS = $(CHECK_CFLAGS)
# Test files are not optimised: that would take four times as long, and their own code runs only
# briefly.
$(TESTS:=.o): EXTRA_CFLAGS = $(CHECK_CFLAGS) -O0
# These tests use the same fixture functions to build a state and to check a command's status.
# GCC and clang have different names for the warning about a discarded status.
$(B)/tests/server/%.o: private CFLAGS_ALL += -Wno-unused-result -Wno-unused-value
$(RAFT_SLOW_A): $(RAFT_SRC:%.c=$(B)/slow/%.o)

# scripts/reference needs only the help of pawld. This copy saves the minutes that link-time
# optimisation takes.
$(B)/plain/pawld: $(B)/server/daemon/main.o $(SERVER_A) $(RAFT_A) $(PROTO_A)
	@mkdir -p $(@D)
	$(LINK)

# Tests of upgrades need a pawld with one more feature level: see tests/next_release.h.
$(B)/tests/next/main.o: EXTRA_CFLAGS = -Dthis_release=next_release
$(B)/tests/next/main.o: server/daemon/main.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)
$(B)/tests/next/pawld: $(B)/tests/next/main.o $(B)/tests/next_release.o \
		$(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK)

$(B)/tests/faulty: $(B)/tests/e2e/sanitizers/main.o
	$(LINK)

# These programs link gcc's sanitizers statically, which clang does by default. Next to the shared
# libasan, the shared libubsan ignores log_path, on which scripts/run-sanitized relies. The
# shared libasan also refuses to start with LD_PRELOAD.
ifneq ($(and $(IS_SANITIZED),$(findstring Free Software,$(shell $(CC) --version))),)
$(PROGRAMS) $(B)/tinylock $(B)/tests/next/pawld $(B)/tests/faulty $(E2E_PROGRAMS): \
	private LDFLAGS_ALL += -static-libasan -static-libubsan
endif

# The benchmark needs the real clock, so it links no clock of the tests.
$(B)/pawl-bench: $(B)/tests/bench/main.o $(call test_helpers,bench) $(PROTO_A)
	$(LINK) -lm

# The simulator redirects these system calls to simulated disks and clocks, and observes the
# writes of the Raft log. It also has its own implementation of the files in SIM_OWN. These
# files are left out of the archive, so the link fails if the simulator does not implement one
# of their functions.
COMMA := ,
SIM_WRAP := $(patsubst %,-Wl$(COMMA)--wrap=%,open close read write pread pwrite \
	fsync fdatasync ftruncate fstat stat sync_file_range access rename unlink \
	mkdir statvfs posix_fallocate flock clock_gettime getrandom pthread_cond_timedwait \
	__open_2 __read_chk __pread_chk raft_store_write raft_store_fill)
SIM_OWN := server/base/worker.c server/base/looptimer.c server/base/stall.c \
	$(wildcard proto/rpc/*.c proto/h2/*.c)
SIM_A := $(B)/libsim.a
$(SIM_A): $(call objects,$(filter-out $(SIM_OWN),$(SERVER_SRC) $(PROTO_SRC))) $(GEN_C:.c=.o)
$(B)/tests/sim/main.o: EXTRA_CFLAGS = -DPAWL_COMMIT=\"$(COMMIT)\"
$(B)/tests/sim/main.o: $(B)/commit
$(B)/sim: $(B)/tests/sim/main.o $(call test_objects,sim) $(SIM_A) $(RAFT_SLOW_A)
	$(LINK) $(SIM_WRAP)

# The search for hostile requests counts the basic blocks that a request executes, and the calls
# of the functions in COUNTED_WRAP. A new folder of server/ is counted. The counted objects come
# first in the link, so they replace those in the archives. With sanitizers, whose checks would
# be counted too, only the calls are counted.
UNCOUNTED := audit backup base daemon join log options peers recovery snapshot
COUNTED_SRC := $(call sources,proto/h2 proto/json proto/rpc,c) \
	$(filter-out $(UNCOUNTED:%=server/%/%),$(SERVER_SRC))
COUNTED_OBJ := $(if $(SAN),,$(COUNTED_SRC:%.c=$(B)/counted/%.o))
COUNTED_WRAP := $(patsubst %,-Wl$(COMMA)--wrap=%,memcpy memmove memcmp \
	protobuf_c_message_pack sqlite3_step readdir)
$(B)/counted/%.o: EXTRA_CFLAGS = -fsanitize-coverage=trace-pc -U_FORTIFY_SOURCE
$(B)/counted/%.o: %.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

# The search builds its queries and headers from the words in these files: see hostile/envelope.c.
$(B)/gen/dictionary.c: $(filter-out %/jsoncall.c,$(wildcard server/gateway/*.c)) \
		server/request/metadata.c proto/rpc/call.c proto/base/backup.h
	@mkdir -p $(@D)
	@{ echo 'const char *const dictionary[] = {'; \
		grep -ohE '"(/ui/)?[A-Za-z][-_.A-Za-z]+"' $^ | sed 's|/ui/||; s/$$/,/' | LC_ALL=C sort -u; \
		echo '}; const __SIZE_TYPE__ dictionary_length = sizeof(dictionary) / sizeof(char *);'; } >$@

HOSTILE := $(B)/tests/hostile/test_hostile
$(sort $(TESTS) $(HOSTILE)) $(E2E_PROGRAMS): $(B)/tests/suite.o
# The tests of each directory link other archives.
tests_of = $(filter $(B)/tests/$(1)/%,$(TESTS))
$(call tests_of,raft): $(B)/%: $(B)/%.o $(call test_objects,raft) $(RAFT_SLOW_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,proto): $(B)/%: $(B)/%.o $(call test_objects,proto) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,server): $(B)/%: $(B)/%.o $(call test_objects,server) $(SALVAGE_A) \
		$(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(call tests_of,client): $(B)/%: $(B)/%.o $(call test_objects,client) $(CTL_A) $(CLIENT_A) $(PROTO_A)
	$(LINK) $(CTL_LIBS) $(CHECK_LIBS)
$(call tests_of,sim): $(B)/%: $(B)/%.o $(call test_objects,sim) $(SIM_A) $(RAFT_SLOW_A)
	$(LINK) $(SIM_WRAP) $(CHECK_LIBS)
$(sort $(call tests_of,hostile) $(HOSTILE)): $(B)/%: $(B)/%.o $(call test_helpers,hostile) \
		$(COUNTED_OBJ) $(B)/gen/dictionary.o $(B)/tests/wire.o $(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(COUNTED_WRAP) $(CHECK_LIBS)
$(E2E_PROGRAMS): $(B)/%: $(B)/%.o $(call test_objects,e2e) $(CTL_A) $(CLIENT_A) \
		$(RAFT_A) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
$(B)/tests/%.so: tests/%.c $(B)/flags
	@mkdir -p $(@D)
	$(call say,LD)$(CC) $(CPPFLAGS_ALL) -std=c23 $(WARN) $(CFLAGS) $(WERROR) \
		-fPIC -shared -MD -MP -o $@ $<
$(E2E_PROGRAMS): | $(E2E_PRELOADS)
$(call tests_of,bench): $(B)/%: $(B)/%.o $(call test_objects,bench) $(PROTO_A)
	$(LINK) $(CHECK_LIBS)
# tests/fuzz/replay.c runs the corpus; with CC=clang-22 SAN=-fsanitize=fuzzer,address
# the fuzzer's own main takes its place.
$(B)/tests/fuzz/fuzz_%: $(B)/tests/fuzz/fuzz_%.o \
		$(if $(findstring fuzzer,$(SAN)),,$(B)/tests/fuzz/replay.o) \
		$(SALVAGE_A) $(SERVER_A) $(CTL_A) $(CLIENT_A) $(RAFT_A) $(PROTO_A)
	$(LINK) $(CTL_LIBS)

# ---- checks -----------------------------------------------------------------
# Everything in hostile/ is a randomised search, so it runs only if ALL or DIR asks for it.
UNIT_TESTS := $(filter-out $(if $(ALL)$(ONLY),,$(call tests_of,hostile)),$(call selected,$(TESTS)))

# Every test runs, even if another one fails. count-tests then adds up the results, and
# fails if a test has failed. The checks of the sources do not depend on a sanitizer.
check: check-units $(if $(ONLY)$(SAN),,check-layers check-exports check-headers \
	check-initializers check-pages check-rules check-monitoring check-reference check-surface check-help)
check: ## build and run the unit tests (minutes); DIR=server/kv selects a folder; ALL=1 adds the slow and randomised tests
	@$(call require_tests,$(TESTS))scripts/count-tests $(addsuffix .log,$(UNIT_TESTS))

check-release: ## run every long check once, with fixed seeds; CHECKS="deb ui" selects checks; CONTINUE=1 skips passed ones
	@scripts/check-release

test-programs: unit-programs $(SIM) $(E2E_PROGRAMS) $(B)/tinylock $(B)/pawl-bench ## build the tests without running them
unit-programs: $(call selected,$(TESTS))

check-units: $(addsuffix .ran,$(UNIT_TESTS)) # also for `make coverage`

# The tests with the tags "search" and "slow" run only with ALL=1. Each other test takes
# seconds, so one that takes minutes is considered hung. A wait inside a test times out first,
# because it can print the condition that it was waiting for. Sanitizers make a test up to
# twenty times slower, and select their own tags.
ifeq ($(SAN)$(ALL),)
check-units: export CK_EXCLUDE_TAGS ?= search slow
check-units: export WAIT_TIMEOUT_S ?= 90
check-units: export CK_DEFAULT_TIMEOUT ?= 110
endif

%.ran: %
	@scripts/run-test $<.log $<

# Sanitizers at -O2 take twice as long to compile. They also cause false warnings in gcc.
# They do not detect an uninitialised variable, so the compiler fills it with a pattern that no test
# expects.
SAN_CFLAGS ?= -O1 -g1 -ftrivial-auto-var-init=pattern
SANITIZED := --no-print-directory CFLAGS='$(SAN_CFLAGS)' WERROR=
ASAN := $(SANITIZED) B=$(OUT_PREFIX)build/asan \
	SAN="-fsanitize=address,undefined -fno-sanitize-recover=undefined"

# The tests that are tagged as slow would take minutes with sanitizers, and other tests
# run the same code.
check-asan: ## run the unit tests with the address and undefined-behaviour sanitizers
	+@CK_EXCLUDE_TAGS=slow $(MAKE) check $(ASAN)

# These tests start no thread, so the thread sanitizer cannot find anything in them.
ONE_THREAD := hostile/% raft/% sim/% $(addsuffix /%,$(addprefix proto/,etcdfile h2 json tls)) \
	$(patsubst %,proto/rpc/test_%.c,bad_input channel clients http http_calls interceptor) \
	$(patsubst %,proto/rpc/test_%.c,limits output rpc share sockets status tls wire) \
	$(addsuffix /%,$(addprefix server/,auth backup join kv options peers salvage state)) \
	$(patsubst %,server/recovery/test_%.c,datadir releases) \
	%/test_cert.c %/test_outcomes.c %/test_pack.c %/test_transactions.c
TSAN := $(SANITIZED) B=$(OUT_PREFIX)build/tsan SAN=-fsanitize=thread \
	TEST_SRC="$(filter-out $(addprefix tests/,$(ONE_THREAD)),$(TEST_SRC))"
check-tsan: ## run the multithreaded unit tests with the thread sanitizer
	+@CK_EXCLUDE_TAGS=slow $(MAKE) check $(TSAN)

# .ci/run and the release gate build these ahead of the tests.
build-asan:
	+@$(MAKE) unit-programs $(ASAN)
build-e2e-asan:
	+@$(MAKE) e2e-programs $(ASAN)
build-e2e-tsan:
	+@$(MAKE) e2e-programs $(TSAN) DIR='$(E2E_TSAN)'
build-tsan:
	+@$(MAKE) unit-programs $(TSAN)

# The report is printed even if a test fails.
COVERAGE := --no-print-directory B=$(OUT_PREFIX)build/coverage SAN=--coverage CFLAGS=-O0 WERROR=
coverage: ## functions that no unit, end-to-end or simulator test runs; coverage by folder: half an hour
	@find $(OUT_PREFIX)build/coverage -name '*.gcda' -delete 2>/dev/null || true
	+@CK_EXCLUDE_TAGS="search slow" $(MAKE) check-units $(COVERAGE)
	-+@$(MAKE) check-e2e $(COVERAGE)
	-+@$(MAKE) check-sim TIME=60s $(COVERAGE)
	@scripts/coverage $(OUT_PREFIX)build/coverage

PROGRAM_OBJ := $(call objects,$(PROTO_SRC) $(SERVER_SRC) $(SALVAGE_SRC) $(CLIENT_SRC) $(CTL_SRC))
check-layers: $(call objects,$(CORE_SRC)) $(PROGRAM_OBJ) ## check include dependencies, call cycles, and that the Raft core and state machine do no I/O
	@scripts/check-layers --core $(call objects,$(CORE_SRC)) --state $(call objects,$(STATE_SRC))
	@$(if $(findstring /server/salvage/,$(PAWLD_OBJ)),$(error pawld must not link server/salvage/))
	@scripts/check-structure $(B) $(PROGRAM_OBJ)

SERVER_OBJ := $(call objects,$(SERVER_SRC) server/daemon/main.c)
check-exports: $(PAWL_RAFT_A) $(PAWL_RAFT_SO) $(SERVER_OBJ) ## check libpawl-raft's exported symbols, and that pawld uses only those
	@CC='$(CC)' scripts/check-exports $(PAWL_RAFT_A) $(PAWL_RAFT_SO) '$(RAFT_HEADERS)' $(SERVER_OBJ)

check-reference: $(B)/plain/pawld $(B)/pawlctl ## check that docs/reference/ and the man pages are up to date
	@B=$(B) scripts/reference --check

check-surface: check-reference $(PAWL_SO) ## check that the public interface matches tests/releases/surface.txt
	@B=$(B) scripts/surface --check

check-rules: ## check that each cited etcd rule is defined in docs/internals/etcd-behaviour.md
	@scripts/check-rules

check-pages: ## check that the pages and headings exist that messages, manuals and scripts name
	@scripts/check-pages

check-monitoring: ## check that each metric and each alert has a test, and that the documented log lines exist
	@scripts/check-monitoring

# The C11 programs stand for users' programs.
C11_SRC := tests/bench/clients/% tests/e2e/api/main_host.c tests/packaging/% tests/sdk/%
check-initializers: $(GEN_C) # checks that nothing relies on {0}, which clears only a part of a union
	@! grep -nE '\{ *0 *\}' $(GEN_C) $(GEN_H) $(HEADERS) \
		$(filter-out $(C11_SRC),$(call sources,raft proto server client tests,c)) || \
		{ echo 'write {} instead of {0}, which clears only the first member of a union'; false; }

check-help: # checks that each documented target is in a group of `make help`
	@$(HELP) >/dev/null

check-headers: $(HEADERS:%=$(B)/%.ok) $(patsubst %,$(B)/%.alone.ok,client/c/pawl.h $(RAFT_HEADERS))
check-headers: ## check that each header compiles on its own

# This is the quick way to see the warnings of another compiler.
check-syntax: $(B)/examples/tinylock.c.ok
check-syntax: $(patsubst %,$(B)/%.ok,$(call sources,raft proto server client,c)) ## compile without generating code; CC=clang-22 B=build/clang

# Debian has no libraries for musl, so this check cannot link. It takes the libraries' headers
# from the system, and finds those of musl first. musl's ioctl() takes a signed request, so its
# constants would cause warnings.
MUSL_CPPFLAGS = -idirafter /usr/include -idirafter /usr/include/$(shell $(CC) -print-multiarch) \
	-include tests/platforms/musl.h
check-musl: ## check-syntax with the headers of musl instead of glibc
	@scripts/deps musl-tools
	+@REALGCC=gcc $(MAKE) --no-print-directory check-syntax CC=musl-gcc B=$(OUT_PREFIX)build/musl WERROR=-Werror \
		CPPFLAGS='$(MUSL_CPPFLAGS)' CFLAGS=-Wno-sign-conversion

$(B)/%.c.ok: %.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	@$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(WERROR) -MD -MP -MT $@ -MF $@.d -fsyntax-only $<
	@touch $@

$(B)/%.h.ok: %.h $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	@printf '#include "%s"\n' $< | $(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) \
		$(WERROR) $(CHECK_CFLAGS) -MD -MP -MT $@ -MF $@.d -fsyntax-only -x c -
	@touch $@

# An installed header must compile without pawl's flags, also as C++ and with NDEBUG.
ALONE := -I. -DNDEBUG -Wall -Wextra -pedantic -Werror -fsyntax-only
$(B)/%.h.alone.ok: %.h $(RAFT_HEADERS)
	@mkdir -p $(@D)
	@echo '#include "$<"' | $(CC) -std=c99 $(ALONE) -x c -
	@if command -v $(CXX) >/dev/null; then \
		echo '#include "$<"' | $(CXX) $(ALONE) -x c++ -; fi
	@touch $@

check-sim: $(SIM) ## run the cluster simulator (two minutes); TIME=8h JOBS=2 runs longer; SEED=0x5eed RUNS=1 replays one run
	@$(SIM) $(if $(TARGET),--target $(TARGET)) $(if $(SEED),--seed $(SEED)) \
		$(if $(RUNS),--runs $(RUNS)) $(if $(TIME),--time $(TIME)) \
		$(if $(JOBS),--jobs $(JOBS))

check-spec: ## model-check the specifications with Spin (minutes); QUICK=1 runs a sample; SPEC=raft selects one
	@scripts/deps spin
	@CC='$(CC)' scripts/check-spec $(if $(QUICK),--quick) $(SPEC)

# Tests with one-second leases cannot wait for a disk that other programs keep busy. So they
# keep their data in /dev/shm, if it has 4 GiB free and allows programs to run.
TEST_TMPDIR = $(shell findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | \
	awk '{ ok = $$1 >= 2^32 && !/noexec/ } END { print ok ? "/dev/shm" : "/tmp" }')
check-differential check-disks check-e2e check-etcdctl check-floods check-large check-mutants check-robustness check-sdk check-stress: export TMPDIR ?= $(TEST_TMPDIR)

e2e-programs: $(PROGRAMS) $(LIBRARIES) $(B)/tinylock $(B)/tests/next/pawld $(E2E_PRELOADS) \
	$(call selected,$(E2E_PROGRAMS)) $(if $(IS_SANITIZED),$(B)/tests/faulty)

check-e2e: e2e-programs ## run the end-to-end tests with real servers and kill -9 (minutes); DIR=e2e/data selects a folder
	@$(call require_tests,$(E2E_TESTS))scripts/deps --e2e
	@run() { printf '%s\n' "$$@" | B=$(B) xargs -P "$$jobs" -I{} sh -c \
		't={}; exec scripts/run-test $(B)/$${t#$(B)/}.log $(E2E_WRAPPER) $$t'; }; \
	jobs=1; run $(call selected,$(E2E_ALONE)); \
	jobs=$(E2E_JOBS); run $(call selected,$(filter-out $(E2E_ALONE),$(E2E_TESTS)))
	@scripts/count-tests $(foreach t,$(call selected,$(E2E_TESTS)),$(B)/$(t:$(B)/%=%).log)

check-e2e-asan: ## run the end-to-end tests with the address and undefined-behaviour sanitizers; DIR is optional
	+@$(MAKE) check-e2e $(ASAN)

E2E_TSAN := e2e/faults/test_chaos e2e/faults/test_stress e2e/sanitizers
check-e2e-tsan: ## run the chaos and stress tests with the thread sanitizer; DIR selects other tests
	+@$(MAKE) check-e2e $(TSAN) DIR='$(or $(ONLY),$(E2E_TSAN))'

check-stress: $(PROGRAMS) $(B)/tests/e2e/faults/test_stress
check-stress: ## stress-test 1,000 clients with locks and counters under faults (half an hour); TIME=5m; TOKEN_TTL=3s sets the auth token TTL
	@TIME=$(or $(TIME),30m) TOKEN_TTL=$(or $(TOKEN_TTL),3s) $(B)/tests/e2e/faults/test_stress

check-large: $(PROGRAMS) $(addprefix $(B)/tests/,e2e/limits/test_large_work e2e/limits/test_leases \
		server/kv/test_compact)
check-large: ## test very many keys, revisions and leases, and print the latency of other clients (five minutes)
	@set -e; for n in 1 3; do export MEMBERS=$$n; echo "== MEMBERS=$$n"; \
		KEYS=300000 VALUE_BYTES=256 REVISIONS=500000 $(B)/tests/e2e/limits/test_large_work; \
		KEYS=150000 LEASES=100000 CK_INCLUDE_TAGS=many $(B)/tests/e2e/limits/test_leases; \
	done
	@UPDATES=1000000 $(B)/tests/server/kv/test_compact

ETCD_3_7 := build/bench/etcd
ETCDUTL_3_7 := build/bench/etcdutl
$(ETCD_3_7): tests/bench/etcd/go.mod
	@scripts/deps --go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ go.etcd.io/etcd/server/v3
$(ETCDUTL_3_7): tests/bench/etcd/go.mod
	@scripts/deps --go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ go.etcd.io/etcd/etcdutl/v3
build/bench/etcdctl: tests/clients/etcdctl/go.mod
	@scripts/deps --go
	go -C tests/clients/etcdctl build -o $(CURDIR)/$@ go.etcd.io/etcd/etcdctl/v3
build/bench/kube: tests/bench/etcd/go.mod $(wildcard tests/bench/etcd/kube/*.go)
	@scripts/deps --go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ ./kube
build/bench/mtls: tests/bench/etcd/go.mod tests/bench/etcd/mtls/main.go
	@scripts/deps --go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ ./mtls
build/bench/canary: tests/bench/etcd/go.mod tests/bench/etcd/canary/main.go
	@scripts/deps --go
	go -C tests/bench/etcd build -o $(CURDIR)/$@ ./canary

DIFFERENTIAL := $(B)/tests/e2e/differential
build-search-differential check-differential: $(PROGRAMS) $(DIFFERENTIAL)/test_differential \
		$(DIFFERENTIAL)/test_round_trip $(if $(ETCD),,$(ETCD_3_7) $(ETCDUTL_3_7))
check-differential: ## compare pawld with etcd 3.7 on 10,000 random request sequences and 60 round-trip migrations (half an hour); ROUNDS=100 STORES=6
	@set -e; $(if $(ETCD),,export ETCD=$(CURDIR)/$(ETCD_3_7) ETCDUTL=$(CURDIR)/$(ETCDUTL_3_7);) \
		B=$(B) tests/e2e/differential/test_credentials.sh; \
		STORES=$(or $(STORES),60) $(DIFFERENTIAL)/test_round_trip; \
		ROUNDS=$(or $(ROUNDS),10000) $(DIFFERENTIAL)/test_differential

check-etcdctl: $(PROGRAMS) build/bench/etcdctl $(ETCD_3_7) $(ETCDUTL_3_7) ## compare pawlctl with etcdctl and etcdutl 3.7, under their names (two minutes, needs root)
	@scripts/deps --e2e
	@B=$(B) ETCD_TOOLS=build/bench tests/e2e/data/test_restore_scripts.sh
	@B=$(B) tests/e2e/data/test_restore_scripts.sh
	@tests/clients/etcdctl/compare.py $(B) build/bench/etcdctl

check-clients: $(PROGRAMS) ## test etcd clients in several languages, and Kubernetes; CLIENTS="go java" selects some
	@B=$(B) tests/clients/run $(CLIENTS)

build/etcd/robustness: tests/etcd/go.mod $(wildcard tests/etcd/robustness/*.go)
	@scripts/deps --go
	go -C tests/etcd build -o $(CURDIR)/$@ ./robustness
build/etcd/%.test: tests/etcd/go.mod
	@scripts/deps --go
	go -C tests/etcd test -c -vet=off -tags e2e -o $(CURDIR)/$@ go.etcd.io/etcd/tests/v3/$*

build-search-robustness: $(B)/pawld $(B)/pawlctl build/etcd/robustness
	@scripts/deps --etcd

check-robustness: build-search-robustness ## run etcd's robustness tests under faults (six minutes, needs root); SCENARIOS=Kubernetes selects some
	@B=$(B) tests/etcd/robustness/run $(SCENARIOS)

IS_CONTROL := $(filter etcd,$(SERVER))
check-etcd-e2e: $(if $(IS_CONTROL),,$(B)/pawld) build/etcd/common.test build/etcd/e2e.test \
	$(ETCD_3_7) $(ETCDUTL_3_7) build/bench/etcdctl
check-etcd-e2e: ## run etcd's own end-to-end tests with pawld (ten minutes, needs root); SERVER=etcd is the control; MATCH=TestKV selects some
	@scripts/deps --etcd
	@tests/etcd/e2e/run $(or $(IS_CONTROL),$(B)/pawld) '$(MATCH)'

check-sdk-quick: $(PROGRAMS) ## lint and unit-test the Python, Go, Java and Node.js libraries; LANGUAGES="go java" selects some
	@B=$(B) tests/sdk/run quick

check-sdk: $(PROGRAMS) $(PAWL_SO) ## run all five client libraries through the same fault scenarios, and check their mutants (15 minutes)
	@B=$(B) tests/sdk/run quick scrambled mutants

bench-sdk: $(PROGRAMS) $(PAWL_SO) ## compare each library's speed and failover time with etcd's Go client
	@B=$(B) tests/sdk/run bench

check-previous: $(PROGRAMS) $(PAWL_SO) ## build the previous release, and test mixed clusters and each version's clients with the other's servers (needs the git history)
	@scripts/deps --e2e
	@B=$(B) tests/releases/run

check-ui: $(PROGRAMS) ## test the web UI in a browser (five minutes)
	@B=$(B) tests/ui/run

screenshot: $(PROGRAMS) ## retake docs/web-ui.png, the README's screenshot of the web UI
	@B=$(B) tests/ui/run --picture docs/web-ui.png

check-kubernetes: $(PROGRAMS) ## test the Helm chart under a real kubelet, kubeadm, and several clusters (15 minutes, needs root)
	@scripts/deps --kubernetes
	@B=$(B) tests/kubernetes/run

check-disks: $(PROGRAMS) ## test full disks on ext4, XFS and btrfs, with one and three members (minutes, needs root)
	@scripts/deps --disks
	@B=$(B) tests/disks/test_full.sh

check-s3: $(PROGRAMS) ## test the guide to encrypted backups against an S3 server (half a minute, needs root)
	@scripts/deps --s3
	@B=$(B) tests/s3/test_backups.sh

RECIPE_TESTS := $(wildcard tests/recipes/test_*.sh)
check-recipes: $(PROGRAMS) $(B)/tests/e2e/preload/wallclock.so
check-recipes: ## test the PostgreSQL, S3, cron, nginx, gunicorn and Celery recipes with paused lock holders (five minutes)
	@scripts/deps --recipes
	@tests/recipes/build
	@for test in $(RECIPE_TESTS); do B=$(B) scripts/run-test $(B)/$$test.log $$test; done
	@scripts/count-tests $(RECIPE_TESTS:%=$(B)/%.log)

check-platforms: ## run `make demo` and `make check` on minimal Debian 12 and 13, with gcc and clang, on arm64, and on Debian 11 with conda-forge (needs root); PLATFORMS=arm64 selects some; AS_USER=1 uses sudo
	@tests/platforms/run $(PLATFORMS)

check-fuzz: ## replay the corpus of every fuzz target, in the build of check-asan
	+@$(MAKE) replay-fuzz $(ASAN)

replay-fuzz: $(FUZZERS)
	@for f in $(FUZZERS); do \
		name=$${f##*/fuzz_}; scripts/corpus unpack $$name $(B)/corpus/$$name && \
		$$f $(B)/corpus/$$name || exit 1; done
	@echo '$(words $(FUZZERS)) passed, 0 failed'

FUZZ_SERVERS := hostile hostile-asan containers unauthenticated
FUZZ = $(FUZZ_SERVERS) $(patsubst tests/fuzz/fuzz_%.c,%,$(wildcard tests/fuzz/fuzz_*.c))
FUZZ_PARSERS = $(filter-out $(FUZZ_SERVERS),$(FUZZ))
FUZZ_SECONDS = $(shell echo '$(or $(TIME),10m)' | sed 's/h/*3600/; s/m/*60/; s/s//')

fuzz: $(addprefix fuzz-,$(filter $(FUZZ_SERVERS),$(FUZZ))) $(if $(FUZZ_PARSERS),fuzz-parsers)
fuzz: ## run the hostile request search, and each fuzz target with sanitizers (needs clang); TIME=10m each; FUZZ="h2 hostile" selects some

fuzz-hostile: $(HOSTILE)
	@$< $(or $(SEED),$$(date +%s)000) $$(($(FUZZ_SECONDS)))

fuzz-hostile-asan build-search-hostile-asan: %-asan:
	+@$(MAKE) $* $(ASAN)

fuzz-containers: $(PROGRAMS)
	@scripts/deps python3
	@tests/hostile/containers.py $(B) $(or $(SEED),$$(date +%s)000) $$(($(FUZZ_SECONDS)))

build-search-unauthenticated: $(PROGRAMS) $(B)/tests/e2e/preload/iterations.so
	@scripts/deps openssl python3

fuzz-unauthenticated: build-search-unauthenticated
	@tests/hostile/unauthenticated.py $(B) $(or $(SEED),$$(date +%s)000) $$(($(FUZZ_SECONDS)))

check-floods: TIME = 1m
check-floods: build-search-unauthenticated ## flood three members without credentials while a client holds a lock; TIME=1m for each input
	@tests/hostile/unauthenticated.py $(B) --members 3 --seconds $$(($(FUZZ_SECONDS)))

build-search-parsers:
	+@$(MAKE) --no-print-directory CC=clang-22 B=build/fuzz \
		SAN="-fsanitize=fuzzer,address,undefined -fno-sanitize-recover=undefined" \
		$(FUZZ_PARSERS:%=build/fuzz/tests/fuzz/fuzz_%)

fuzz-parsers: build-search-parsers
	@for f in $(FUZZ_PARSERS); do \
		found=build/fuzz/found/$$f; mkdir -p $$found; \
		scripts/corpus unpack $$f build/fuzz/corpus/$$f || exit 1; \
		build/fuzz/tests/fuzz/fuzz_$$f -max_total_time=$$(($(FUZZ_SECONDS))) \
			-artifact_prefix=$$found- $$found build/fuzz/corpus/$$f \
			>$$found.log 2>&1 || { tail -n 60 $$found.log; exit 1; }; \
		echo "$$f: $$(tail -n 1 $$found.log)"; done

search: ## run the simulator, fuzzers and hostile clients with new seeds (needs root); TIME=10m; SEARCHES="sim parsers" selects some
	@scripts/search $$(($(FUZZ_SECONDS)))

build-search-sim: $(SIM)
build-search-hostile: $(HOSTILE)
build-search-containers: $(PROGRAMS)
build-search-stress: $(PROGRAMS) $(B)/tests/e2e/faults/test_stress

check-findings: ## replay the regression seeds in tests/findings.txt
	+@grep -v '^#' tests/findings.txt | xargs -t -L 1 $(MAKE) -s
	@echo "$$(grep -vc '^#' tests/findings.txt) passed, 0 failed"

check-mutants: ## check that the tests detect each mutant; MUTANT=A01 selects one
	@MUTANT="$(MUTANT)" SAMPLE="$(SAMPLE)" scripts/check-mutants

mutation-score: ## list the mechanical changes that no unit test detects; SINCE=main, FILES or GROUP select the code, and DIR the tests; COUNT=100 SEED=1 draws a sample
	@tests/mutation/run --group $(GROUP) --files $(FILES) --tests $(ONLY) $(addprefix --since=,$(SINCE)) \
		$(addprefix --count=,$(COUNT)) $(addprefix --seed=,$(SEED)) \
		$(addprefix --jobs=,$(JOBS)) $(if $(UNREACHED),--unreached)

check-mutation-tool: ## test the tool behind mutation-score, and compile the mutants of every file
	@tests/mutation/run --check $(addprefix --jobs=,$(JOBS))

hazards: ## list the known bugs of replicated stores, with the tests and mutants that cover each
	@scripts/hazards

bench: ## benchmark pawl against etcd; QUICK=1 takes three minutes; DATA=2G adds a large data set
	@tests/bench/run

bench-clients: $(PROGRAMS) $(PAWL_SO) $(ETCD_3_7) $(ETCDUTL_3_7) build/bench/etcdctl ## compare each library, pawlctl and the JSON API with its rival; ARGS="--help" shows the options
	@B=$(B) tests/bench/clients/run.py $(ARGS)

bench-faults: $(B)/pawld build/bench/canary $(if $(ETCD),,$(ETCD_3_7)) ## benchmark pawl and etcd under faults, alone and in pairs (half an hour, needs root); FAULTS="pause pairs" selects some
	@scripts/deps --bench-faults
	@B=$(B) ETCD=$(or $(ETCD),$(ETCD_3_7)) tests/bench/faults/sweep.py $(FAULTS)

bench-chart: $(B)/pawld build/bench/canary $(if $(ETCD),,$(ETCD_3_7)) ## measure and draw the manual's chart and the plot of value sizes (25 minutes, needs root)
	@scripts/deps --bench-faults
	@B=$(B) ETCD=$(or $(ETCD),$(ETCD_3_7)) tests/bench/chart.py

.PHONY: bench bench-chart bench-clients bench-faults bench-sdk build-asan build-tsan check check-asan \
	build-e2e-asan build-e2e-tsan check-e2e-asan check-e2e-tsan \
	check-clients check-differential check-disks check-e2e check-exports check-fuzz check-monitoring \
	check-headers check-help check-initializers check-kubernetes check-large check-layers check-mutants check-platforms \
	check-pages check-recipes check-reference check-release check-rules check-s3 check-sdk check-sdk-quick \
	check-sim check-spec check-stress check-surface check-syntax check-tsan check-ui check-units \
	coverage e2e-programs fuzz fuzz-containers fuzz-hostile fuzz-parsers hazards screenshot replay-fuzz \
	check-etcdctl check-findings check-floods check-musl fuzz-hostile-asan fuzz-unauthenticated search \
	check-etcd-e2e check-robustness \
	check-previous check-mutation-tool mutation-score test-programs unit-programs build-search-unauthenticated \
	$(addprefix build-search-,containers differential hostile hostile-asan parsers robustness sim stress)
