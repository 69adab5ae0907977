# pawl. A plain `make` works right after checkout; `./configure` is optional
# and only writes config.mk. `make help` lists the targets, and docs/start/building.md
# the variables.
#
# This file defines the programs and libraries, and their installation. scripts/rules.mk has the
# compilation rules, and tests/tests.mk defines the tests and their targets.
#
# Wildcards find all sources, so a new file or folder below raft/, proto/,
# server/, client/ or tests/ needs no line here. Each kind of build has its own
# directory:
#     make B=build/asan SAN="-fsanitize=address,undefined"
#     make B=build/clang CC=clang-22

# OUT_PREFIX is the directory that contains config.mk and build/, with a trailing slash. It is
# empty unless configure ran outside the sources: see scripts/forward.mk.in.
export OUT_PREFIX :=
-include $(OUT_PREFIX)config.mk

# These goals use all CPUs, unless the command line has its own -j. Many tests spend
# most of their time waiting, so there are twice as many jobs as CPUs.
ifeq ($(MAKELEVEL) $(words $(MAKECMDGOALS)),0 1)
MAKEFLAGS += $(if $(filter check check-asan check-tsan,$(MAKECMDGOALS)),-j$(shell expr 2 \* $$(nproc)))
endif

PREFIX ?= /usr/local
BINDIR ?= $(PREFIX)/bin
LIBDIR ?= $(PREFIX)/lib
INCLUDEDIR ?= $(PREFIX)/include
DOCDIR ?= $(PREFIX)/share/doc/pawl
MANDIR ?= $(PREFIX)/share/man
DESTDIR ?=
# scripts/deps installs the compiler and other toolchains here if the system's are too old.
export PATH := $(CURDIR)/build/tools/bin:$(PATH)
CC ?= cc
# The compiler runs under ccache if that is installed. `make CCACHE=` turns it off.
CCACHE ?= $(if $(shell command -v ccache),ccache)
CCACHE := $(CCACHE)
AR ?= ar
OBJCOPY ?= objcopy
INSTALL ?= install
PKG_CONFIG ?= pkg-config
B ?= $(OUT_PREFIX)build/release
SAN ?=
WERROR ?=
# `make check` and `make demo` install missing Debian packages, unless this is "no".
export INSTALL_PACKAGES ?= yes

# The user's CFLAGS and LDFLAGS replace these defaults, because distributions have their
# own hardening. Builds with sanitizers are not hardened: a sanitizer cannot check the
# functions that _FORTIFY_SOURCE substitutes.
HARDENING_x86_64 := -fcf-protection
HARDENING_aarch64 := -mbranch-protection=standard
HARDENING = -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2 -fstack-protector-strong \
	-fstack-clash-protection -fPIE \
	$(HARDENING_$(firstword $(subst -, ,$(shell $(CC) -dumpmachine 2>/dev/null))))
CFLAGS ?= -O2 -g $(if $(SAN),,$(HARDENING))
LDFLAGS ?= $(if $(SAN),,-pie -Wl,-z,relro,-z,now,-z,noexecstack)

# Link-time optimisation of pawld, with gcc. `make LTO=` links it much faster.
LTO_GCC := -flto=auto --param=max-inline-insns-auto=60
LTO ?= $(if $(SAN),,$(if $(findstring Free Software,$(shell $(CC) --version 2>/dev/null)),$(LTO_GCC)))
LTO := $(LTO)

VERSION := $(shell cat VERSION 2>/dev/null || echo 0.0.0)
COMMIT := $(shell git rev-parse --short HEAD 2>/dev/null || echo $(VERSION))
SONAME := libpawl.so.$(firstword $(subst ., ,$(VERSION)))
# libpawl-raft has its own version. An addition to its interface raises the last number, and
# any other change the minor number, which is part of the soname.
RAFT_VERSION := 0.2.1
RAFT_SONAME := libpawl-raft.so.$(basename $(RAFT_VERSION))

# ---- libraries --------------------------------------------------------------
# The pkg-config modules; scripts/libraries.txt lists their minimum versions. For a static link,
# each library must come before those that it uses.
PKGS := libevent_extra libevent_core libnghttp2 libprotobuf-c sqlite3 libssl libcrypto libxxhash yaml-0.1 json-c zlib libzstd
LIBPAWL_PKGS := libevent_extra libevent_core libnghttp2 libprotobuf-c libssl libcrypto
RAFT_PKGS := sqlite3 libxxhash
CTL_PKGS := smartcols

# ---- sources ----------------------------------------------------------------
PROTOS := $(wildcard proto/*.proto proto/etcd/*.proto)
GEN_C := $(PROTOS:proto/%.proto=$(B)/gen/%.pb-c.c)
GEN_H := $(GEN_C:.c=.h)
sources = $(wildcard $(foreach d,$(1),$(d)/*.$(2) $(d)/*/*.$(2) $(d)/*/*/*.$(2)))

RAFT_SRC := $(call sources,raft,c)
RAFT_HEADERS := raft/raft.h raft/store/store.h raft/store/salvage.h
PROTO_SRC := $(call sources,proto,c)
SERVER_SRC := $(filter-out server/daemon/main.c server/salvage/%,$(call sources,server,c))
SALVAGE_SRC := $(filter-out server/salvage/main.c,$(call sources,server/salvage,c))
CTL_SRC := $(filter-out client/ctl/pawlctl.c,$(call sources,client/ctl,c))
CLIENT_SRC := $(filter-out client/ctl/%,$(call sources,client,c))
# libpawl does not need HTTP/1, JSON, etcd's snapshot format, or the RPC server, which uses zlib.
RPC_SERVER_SRC := $(patsubst %,proto/rpc/%.c,admission clients http methods request response server share)
LIBPAWL_SRC := $(CLIENT_SRC) \
	$(filter-out proto/h2/http1.c proto/json/% proto/etcdfile/% proto/datadir/% $(RPC_SERVER_SRC),$(PROTO_SRC))
objects = $(patsubst %.c,$(B)/%.o,$(1))

RAFT_A := $(B)/libraft.a
PROTO_A := $(B)/libproto.a
SERVER_A := $(B)/libserver.a
SALVAGE_A := $(B)/libsalvage.a
CLIENT_A := $(B)/libclient.a
CTL_A := $(B)/libctl.a
# The installed libraries contain the client and the rpc layer. They export only the
# names of pawl.h.
PAWL_A := $(B)/libpawl.a
PAWL_SO := $(B)/$(SONAME)
# These contain the Raft core and its log store, and export only the names of RAFT_HEADERS.
PAWL_RAFT_A := $(B)/libpawl-raft.a
PAWL_RAFT_SO := $(B)/$(RAFT_SONAME)

PROGRAMS := $(B)/pawld $(B)/pawlctl $(B)/pawl-salvage
LIBRARIES := $(PAWL_A) $(PAWL_SO) $(PAWL_RAFT_A) $(PAWL_RAFT_SO)

all: $(PROGRAMS) $(LIBRARIES) ## build pawld, pawlctl, pawl-salvage, libpawl and libpawl-raft; the same as `make`
libraries: $(LIBRARIES) # for tests/packaging/test_flags.sh

include scripts/rules.mk

# ---- the products ------------------------------------------------------------
$(RAFT_A): $(call objects,$(RAFT_SRC))
$(PROTO_A): $(call objects,$(PROTO_SRC)) $(GEN_C:.c=.o)
$(SERVER_A): $(call objects,$(SERVER_SRC))
$(SALVAGE_A): $(call objects,$(SALVAGE_SRC))
$(CLIENT_A): $(call objects,$(CLIENT_SRC))
$(CTL_A): $(call objects,$(CTL_SRC))
$(PAWL_A): $(B)/libpawl.o
$(PAWL_RAFT_A): $(B)/libpawl-raft.o

$(B)/libpawl.o: $(call objects,$(LIBPAWL_SRC)) $(GEN_C:.c=.o)
$(B)/libpawl-raft.o: $(call objects,$(RAFT_SRC))
$(B)/libpawl.o $(B)/libpawl-raft.o:
	$(call say,LD)$(CC) -r -nostdlib -o $@ $^
	@$(OBJCOPY) --localize-hidden $@
# With nodelete, dlclose() keeps the code, which a DNS lookup may still run after pawl_close().
$(PAWL_SO): $(B)/libpawl.o client/c/libpawl.map
	$(call say,LD)$(CC) $(CFLAGS) $(LDFLAGS_SHARED) -Wl,-soname,$(SONAME) -Wl,-z,nodelete \
		-Wl,--version-script=client/c/libpawl.map -o $@ $< $(LIBPAWL_LIBS)
$(PAWL_RAFT_SO): $(B)/libpawl-raft.o
	$(call say,LD)$(CC) $(CFLAGS) $(LDFLAGS_SHARED) -Wl,-soname,$(RAFT_SONAME) \
		-o $@ $< $(RAFT_LIBS)

PAWLD_OBJ := $(patsubst %.c,$(B)/$(if $(LTO),lto/)%.o,\
	server/daemon/main.c $(SERVER_SRC) $(RAFT_SRC) $(PROTO_SRC)) $(GEN_C:.c=.o)
$(B)/pawld: $(PAWLD_OBJ) $(B)/lto/flags
	$(call say,LD)$(CC) $(CFLAGS) $(LTO) $(LDFLAGS_ALL) -o $@ $(PAWLD_OBJ) $(PKG_LIBS)
$(B)/pawlctl: $(B)/client/ctl/pawlctl.o $(CTL_A) $(CLIENT_A) $(PROTO_A)
	$(LINK) $(CTL_LIBS)
$(B)/pawl-salvage: $(B)/server/salvage/main.o $(SALVAGE_A) $(SERVER_A) $(RAFT_A) $(PROTO_A)
	$(LINK)

tinylock: $(B)/tinylock ## build the example in docs/internals/tinylock.md
$(B)/tinylock: $(B)/examples/tinylock.o $(PAWL_RAFT_A)
	$(LINK)

# ---- tests: check, check-e2e, check-sim, fuzz, bench, ... --------------------
include tests/tests.mk

# ---- units for systemd, packages: deb, check-deb, check-image ----------------
include packaging/packaging.mk

# ---- tools -------------------------------------------------------------------
demo: ## start three members, acquire a lock, kill the leader
	@scripts/demo

deps: ## install the packages and toolchains for all checks (Debian)
	@scripts/deps --all

reference: $(B)/plain/pawld $(B)/pawlctl ## regenerate docs/reference/ and the generated parts of the man pages
	@B=$(B) scripts/reference

surface: reference $(PAWL_SO) ## regenerate tests/releases/surface.txt after a change to the public interface
	@B=$(B) scripts/surface

# The project's own documents, without those that tools have downloaded or written.
MARKDOWN = $(shell find *.md client docs examples packaging proto raft scripts server tests \
	\( -name '.*' -o -name build -o -name node_modules -o -name target \) -prune \
	-o -name '*.md' -print)
MKDOCS := $(OUT_PREFIX)build/mkdocs

site: $(MKDOCS)/installed ## build the documentation site in build/site/; fails on a broken link
	@MARKDOWN='$(MARKDOWN)' $(MKDOCS)/bin/python -B -m mkdocs build \
		--config-file docs/site/mkdocs.yml --site-dir $(abspath $(OUT_PREFIX)build/site)

$(MKDOCS)/installed: docs/site/requirements.txt
	@scripts/deps --python
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

format: ## format the changed sources with clang-format; ALL=1 takes all
	@scripts/format

lint: ## run the linters on the changed files; ALL=1 takes all (half an hour)
	@B=$(B) scripts/lint

lines: ## count the lines of code in each folder
	@scripts/count-lines

print-cflags: # for packaging/tarball/make-tarball
	@echo '$(CFLAGS)'

print-cppflags: $(GEN_H) # for scripts/lint
	@echo '$(subst \",",$(CPPFLAGS_ALL)) $(CHECK_CFLAGS)'

# The examples include <pawl.h> as if it were installed.
JSON_COMMAND = $(subst ",\",$(subst \,\\,$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(CHECK_CFLAGS) -Iclient/c))
compile_commands.json: $(GEN_H) ## write the compilation database, for editors and clangd
	@separator=[; for file in $(call sources,raft proto server client tests examples,c); do \
		printf '%s\n{"directory": "%s", "file": "%s", "command": "%s -c %s"}' \
			"$$separator" '$(CURDIR)' $$file '$(JSON_COMMAND)' $$file; \
		separator=,; done >$(OUT_PREFIX)$@
	@printf '\n]\n' >>$(OUT_PREFIX)$@

# ---- installation and releases -----------------------------------------------
# A file that `install` creates must also be in INSTALLED; `make distcheck` checks that.
API_PROTOS := etcd/auth.proto etcd/kv.proto etcd/rpc.proto
DOC_PAGES = $(wildcard *.md docs/*.md docs/*/*.md examples/*.md)
DOC_FILES = $(sort COPYING $(DOC_PAGES) $(wildcard docs/*.png docs/*/*.png examples/*))
DOC_FOLDERS = $(sort $(dir $(wildcard docs/*/*.md))) docs examples
INSTALLED = $(addprefix $(BINDIR)/,$(notdir $(PROGRAMS))) \
	$(addprefix $(LIBDIR)/,$(notdir $(LIBRARIES)) libpawl.so libpawl-raft.so \
		pkgconfig/pawl.pc pkgconfig/pawl-raft.pc) \
	$(addprefix $(INCLUDEDIR)/pawl-raft/,$(RAFT_HEADERS)) \
	$(addprefix $(INCLUDEDIR)/,pawl.h $(addprefix pawl/,pawl.proto $(API_PROTOS))) \
	$(addprefix $(MANDIR)/,man1/pawlctl.1 man3/libpawl.3 man8/pawld.8 man8/pawl-salvage.8) \
	$(addprefix $(DOCDIR)/,$(DOC_FILES))
# These directories belong to pawl alone. Subdirectories come before their parents.
INSTALLED_DIRS = $(INCLUDEDIR)/pawl/etcd $(INCLUDEDIR)/pawl \
	$(addprefix $(INCLUDEDIR)/,pawl-raft/raft/store pawl-raft/raft pawl-raft) \
	$(addprefix $(DOCDIR)/,$(DOC_FOLDERS)) $(DOCDIR)
# write_pc NAME, FOLDER, PACKAGES, VERSION: writes the pkg-config file from FOLDER/NAME.pc.in.
write_pc = sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' \
	-e 's|@INCLUDEDIR@|$(INCLUDEDIR)|' -e 's|@VERSION@|$(4)|' \
	-e 's|@REQUIRES@|$(3)|' $(2)/$(1).pc.in >$(DESTDIR)$(LIBDIR)/pkgconfig/$(1).pc

define install_programs
	$(INSTALL) -d $(addprefix $(DESTDIR),$(BINDIR) $(MANDIR)/man1 $(MANDIR)/man8)
	$(INSTALL) -m 755 $(PROGRAMS) $(DESTDIR)$(BINDIR)
	$(INSTALL) -m 644 client/ctl/pawlctl.1 $(DESTDIR)$(MANDIR)/man1
	$(INSTALL) -m 644 server/daemon/pawld.8 server/salvage/pawl-salvage.8 $(DESTDIR)$(MANDIR)/man8
endef

install-programs: $(PROGRAMS) # for the tarballs
	$(install_programs)

install-docs:
	$(INSTALL) -d $(addprefix $(DESTDIR)$(DOCDIR)/,$(DOC_FOLDERS))
	set -e; for file in $(DOC_FILES); do $(INSTALL) -m 644 $$file $(DESTDIR)$(DOCDIR)/$$file; done
	packaging/fix-links $(DESTDIR)$(DOCDIR) $(DOC_PAGES)

install: all install-docs ## install under PREFIX (/usr/local); supports DESTDIR
	$(install_programs)
	$(INSTALL) -d $(addprefix $(DESTDIR),$(LIBDIR)/pkgconfig $(INSTALLED_DIRS) $(MANDIR)/man3)
	$(INSTALL) -m 644 $(PAWL_A) $(PAWL_RAFT_A) $(DESTDIR)$(LIBDIR)
	$(INSTALL) -m 755 $(PAWL_SO) $(PAWL_RAFT_SO) $(DESTDIR)$(LIBDIR)
	ln -sf $(SONAME) $(DESTDIR)$(LIBDIR)/libpawl.so
	ln -sf $(RAFT_SONAME) $(DESTDIR)$(LIBDIR)/libpawl-raft.so
	$(INSTALL) -m 644 client/c/pawl.h $(DESTDIR)$(INCLUDEDIR)
	$(INSTALL) -m 644 proto/pawl.proto $(DESTDIR)$(INCLUDEDIR)/pawl
	$(INSTALL) -m 644 $(API_PROTOS:%=proto/%) $(DESTDIR)$(INCLUDEDIR)/pawl/etcd
	set -e; for header in $(RAFT_HEADERS); do \
		$(INSTALL) -m 644 $$header $(DESTDIR)$(INCLUDEDIR)/pawl-raft/$$header; done
	$(call write_pc,pawl,client/c,$(LIBPAWL_PKGS),$(VERSION))
	$(call write_pc,pawl-raft,raft,$(RAFT_PKGS),$(RAFT_VERSION))
	$(INSTALL) -m 644 client/c/libpawl.3 $(DESTDIR)$(MANDIR)/man3

uninstall: ## remove the files that `make install` has created
	rm -f $(addprefix $(DESTDIR),$(INSTALLED))
	for directory in $(addprefix $(DESTDIR),$(INSTALLED_DIRS)); do \
		rmdir $$directory 2>/dev/null || true; done

dist: ## build/pawl-VERSION.tar.gz, with configure (needs autoconf)
	@scripts/dist

distcheck: ## build, test, install and uninstall the tarball of `make dist`
	@scripts/distcheck

clean: ## remove everything that was built
	rm -rf $(filter-out %/tools,$(wildcard $(OUT_PREFIX)build/*))

distclean: ## `make clean`, and remove what configure and scripts/deps have written
	rm -rf $(addprefix $(OUT_PREFIX),build config.mk config.log config.status autom4te.cache \
		compile_commands.json $(if $(OUT_PREFIX),Makefile))

HELP := scripts/help Makefile tests/tests.mk packaging/packaging.mk
help: ## print this list
	@$(HELP)

.PHONY: all clean compile_commands.json demo deps dist distcheck distclean format help \
	install install-docs install-programs libraries lines lint print-cflags print-cppflags \
	reference site surface tinylock uninstall FORCE
.SECONDARY:
