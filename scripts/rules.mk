# The compilation rules; included by the Makefile.

# ---- libraries ---------------------------------------------------------------
# `make check` installs missing libraries, as `make demo` does. Other targets stop with
# the names of these libraries, instead of a page of compiler errors.
GOALS := $(or $(MAKECMDGOALS),all)
# These goals need no libraries, or run another make that checks them.
SELF_SUFFICIENT := bench check-deb check-platforms check-release clean coverage deb demo \
	deps dist distcheck distclean format hazards help lines lint print-cflags search site tarballs \
	uninstall
ifneq ($(filter-out $(SELF_SUFFICIENT),$(GOALS)),)
TESTS_WANTED := $(if $(filter check% test-programs,$(GOALS)),--test)
CHECK_LIBRARIES := CC='$(CC)' CPPFLAGS='$(CPPFLAGS)' PKG_CONFIG='$(PKG_CONFIG)' \
	PROTOC='$(PROTOC)' HTTP_PARSER='$(HTTP_PARSER)' scripts/check-libraries $(TESTS_WANTED)
are_missing = $(shell $(CHECK_LIBRARIES) $(1) || echo yes)
compiler_error = $(shell CC='$(CC)' scripts/check-compiler)
# The installation runs while make reads this file, so -n, -q and -t must be checked here.
DRY_RUN := $(strip $(foreach f,n q t,$(findstring $(f),$(firstword -$(MAKEFLAGS)))))
ifeq ($(TESTS_WANTED) $(INSTALL_PACKAGES)$(DRY_RUN),--test yes)
ifneq ($(call are_missing)$(compiler_error),)
$(shell ! command -v apt-get >/dev/null || scripts/deps --test >&2)
endif
endif
ifneq ($(call are_missing,>&2),)
$(error libraries or tools are missing or too old; on Debian, run $(strip scripts/deps $(TESTS_WANTED)). \
	If your distribution's libraries are too old, use scripts/conda-make instead of make; see docs/start/building.md)
endif
ifneq ($(compiler_error),)
$(error $(compiler_error))
endif
endif

pkg_config = $(shell $(PKG_CONFIG) $(1) 2>/dev/null)
PKG_CFLAGS := $(call pkg_config,--cflags $(PKGS))
PKG_LIBS := $(call pkg_config,--libs $(PKGS) libxcrypt) -lpthread -lresolv
# The HTTP/1 parser is llhttp if the system has it, unless HTTP_PARSER names the parser.
ifeq ($(or $(HTTP_PARSER),$(if $(call pkg_config,--modversion libllhttp),llhttp)),llhttp)
PKG_CFLAGS += -DPAWL_LLHTTP $(call pkg_config,--cflags libllhttp)
PKG_LIBS += $(call pkg_config,--libs libllhttp)
else
PKG_LIBS += -lhttp_parser
endif
PKG_LIBS += $(LIBS)
CHECK_CFLAGS := $(call pkg_config,--cflags check)
CHECK_LIBS := $(call pkg_config,--libs check)
LIBPAWL_LIBS := $(call pkg_config,--libs $(LIBPAWL_PKGS)) -lresolv $(LIBS)
RAFT_LIBS := $(call pkg_config,--libs $(RAFT_PKGS)) $(LIBS)
CTL_LIBS := $(call pkg_config,--libs $(CTL_PKGS))

# ---- flags ------------------------------------------------------------------
# The default of CFLAGS runs the compiler. Expand it once, now that the compiler is installed.
CFLAGS := $(CFLAGS)
WARN := -Wall -Wextra -Wconversion -Wshadow -Wstrict-prototypes \
	-Wmissing-prototypes -Wvla
# Since version 1.2.4, musl declares off64_t only with _LARGEFILE64_SOURCE.
CPPFLAGS_ALL := -D_GNU_SOURCE -D_LARGEFILE64_SOURCE -DPAWL_OWN_BUILD -DPAWL_VERSION=\"$(VERSION)\" \
	-I. -isystem $(B)/gen $(PKG_CFLAGS) $(CPPFLAGS)
CFLAGS_ALL := -std=c23 -fno-plt $(WARN) $(CFLAGS) $(SAN)
# A crash report names the build ID, which not every compiler adds by default.
LDFLAGS_ALL := -Wl,--as-needed,--build-id $(LDFLAGS) $(SAN)
LDFLAGS_SHARED := -shared $(filter-out -pie,$(LDFLAGS_ALL))
# These flags are for the objects of the installed libraries, which export only the
# functions of their public headers. objcopy makes all other symbols local, and would
# corrupt an object that was compiled for link-time optimisation.
PIC := -fPIC -fvisibility=hidden -fno-lto

# ---- rules ------------------------------------------------------------------
# Each command prints one short line. V=1 shows the commands instead.
ifeq ($(V),)
say = @printf '  %-7s%s\n' $(1) $@;
endif

# Each of these files is rewritten only if its content changes. Objects are therefore recompiled
# when the flags change, and the simulator when the commit changes.
$(B)/flags: HELD = $(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(LDFLAGS_ALL)
$(B)/lto/flags: HELD = $(LTO)
$(B)/commit: HELD = $(COMMIT)
$(B)/flags $(B)/lto/flags $(B)/commit: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(HELD)' | cmp -s - $@ || printf '%s\n' '$(HELD)' >$@

# protoc-c does the same as protoc, but is deprecated since protobuf-c 1.5.1.
PROTOC := $(or $(PROTOC),$(if $(shell command -v protoc),protoc,protoc-c))
# protobuf-c initialises the union of a oneof with {0}, which clears only its first member, and
# unpacking frees the pointer in a larger member. {} clears all of the union.
$(B)/gen/%.pb-c.c $(B)/gen/%.pb-c.h: proto/%.proto scripts/rules.mk
	@mkdir -p $(B)/gen
	$(call say,PROTOC)$(PROTOC) -Iproto --c_out=$(B)/gen $<
	@sed -i 's/{0}/{}/g' $(B)/gen/$*.pb-c.h

$(B)/gen/%.o: $(B)/gen/%.c $(B)/flags | $(GEN_H)
	$(call say,CC)$(CCACHE) $(CC) -std=c23 -w $(CPPFLAGS_ALL) $(CFLAGS) $(SAN) $(PIC) -MD -MP \
		-c -o $@ $<

COMPILE = $(call say,CC)$(CCACHE) $(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(WERROR) \
	$(EXTRA_CFLAGS) -MD -MP -c -o $@ $<

$(B)/%.o: %.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

# The compiler does not report embedded files (proto/base/embed.h) as dependencies.
$(B)/server/gateway/ui.o $(B)/lto/server/gateway/ui.o: $(wildcard server/gateway/ui/*)
$(B)/client/ctl/completion.o: $(wildcard client/ctl/shells/*)

# Only pawld uses link-time optimisation, which would make the link of each test slow.
$(B)/lto/%.o: %.c $(B)/flags $(B)/lto/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

$(B)/lto/%.o: EXTRA_CFLAGS = $(LTO)
$(B)/proto/%.o $(B)/client/%.o $(B)/raft/%.o: EXTRA_CFLAGS = $(PIC)

# Several folders have objects of the same name. `ar q` adds them all, but `ar r` would
# keep only the last one.
%.a:
	@rm -f $@
	$(call say,AR)$(AR) qcs $@ $^

LINK = $(call say,LD)$(CC) $(CFLAGS) $(LDFLAGS_ALL) -o $@ $^ $(PKG_LIBS)

-include $(shell find $(B) -type f -name '*.d' 2>/dev/null)
