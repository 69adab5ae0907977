# How pawl is compiled; a part of the Makefile.

# ---- libraries ---------------------------------------------------------------
# `make check` installs the missing ones, as `make demo` does. Other targets name
# them, instead of a page of errors.
GOALS := $(or $(MAKECMDGOALS),all)
SELF_SUFFICIENT := bench check-deb check-platforms clean coverage deb demo deps dist \
	format hazards help lint
ifneq ($(filter-out $(SELF_SUFFICIENT),$(GOALS)),)
TESTS_WANTED := $(if $(filter check% test-programs,$(GOALS)),--test)
CHECK_LIBRARIES := CC='$(CC)' CPPFLAGS='$(CPPFLAGS)' PKG_CONFIG='$(PKG_CONFIG)' \
	HTTP_PARSER='$(HTTP_PARSER)' scripts/check-libraries $(TESTS_WANTED)
are_missing = $(shell $(CHECK_LIBRARIES) $(1) || echo yes)
# This runs while the Makefile is read, so -n, -q and -t would not prevent it.
DRY_RUN := $(strip $(foreach f,n q t,$(findstring $(f),$(firstword -$(MAKEFLAGS)))))
ifeq ($(TESTS_WANTED) $(INSTALL_PACKAGES)$(DRY_RUN),--test yes)
ifneq ($(call are_missing),)
$(shell ! command -v apt-get >/dev/null || scripts/deps --test >&2)
endif
endif
ifneq ($(call are_missing,>&2),)
$(error libraries are missing or too old; on Debian, run scripts/deps $(TESTS_WANTED))
endif
endif

pkg_config = $(shell $(PKG_CONFIG) $(1) 2>/dev/null)
PKG_CFLAGS := $(call pkg_config,--cflags $(PKGS))
PKG_LIBS := $(call pkg_config,--libs $(PKGS) libxcrypt) -lpthread -lresolv
# llhttp if the system has it, unless HTTP_PARSER is given.
ifeq ($(or $(HTTP_PARSER),$(if $(call pkg_config,--modversion libllhttp),llhttp)),llhttp)
PKG_CFLAGS += -DPAWL_LLHTTP $(call pkg_config,--cflags libllhttp)
PKG_LIBS += $(call pkg_config,--libs libllhttp)
else
PKG_LIBS += -lhttp_parser
endif
CHECK_CFLAGS := $(call pkg_config,--cflags check)
CHECK_LIBS := $(call pkg_config,--libs check)
LIBPAWL_LIBS := $(call pkg_config,--libs $(LIBPAWL_PKGS)) -lresolv
CTL_LIBS := $(call pkg_config,--libs $(CTL_PKGS))

# ---- flags ------------------------------------------------------------------
CFLAGS := $(CFLAGS)# asks the compiler once, and only after it was installed
WARN := -Wall -Wextra -Wconversion -Wshadow -Wstrict-prototypes \
	-Wmissing-prototypes -Wvla
CPPFLAGS_ALL := -D_GNU_SOURCE -DPAWL_VERSION=\"$(VERSION)\" \
	-I. -isystem $(B)/gen $(PKG_CFLAGS) $(CPPFLAGS)
CFLAGS_ALL := -std=c11 -fno-plt $(WARN) $(CFLAGS) $(SAN)
LDFLAGS_ALL := -Wl,--as-needed $(LDFLAGS) $(SAN)
LDFLAGS_SHARED := -shared $(filter-out -pie,$(LDFLAGS_ALL))
# For what libpawl.so takes in; PAWL_API in pawl.h says what it shows.
PIC := -fPIC -fvisibility=hidden

# ---- rules ------------------------------------------------------------------
# One short line a command; V=1 shows the commands.
ifeq ($(V),)
say = @printf '  %-7s%s\n' $(1) $@;
endif

# Files that change when what they hold does: no object outlives its flags, no
# simulator its commit.
$(B)/flags: HELD = $(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(LDFLAGS_ALL)
$(B)/lto/flags: HELD = $(LTO)
$(B)/commit: HELD = $(COMMIT)
$(B)/flags $(B)/lto/flags $(B)/commit: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(HELD)' | cmp -s - $@ || printf '%s\n' '$(HELD)' >$@

# protoc-c does the same as protoc, but is deprecated since protobuf-c 1.5.1.
PROTOC ?= $(if $(shell command -v protoc),protoc,protoc-c)
$(B)/gen/%.pb-c.c $(B)/gen/%.pb-c.h: proto/%.proto
	@mkdir -p $(B)/gen
	$(call say,PROTOC)$(PROTOC) -Iproto --c_out=$(B)/gen $<

$(B)/gen/%.o: $(B)/gen/%.c $(B)/flags | $(GEN_H)
	$(call say,CC)$(CC) -std=c11 -w $(CPPFLAGS_ALL) $(CFLAGS) $(SAN) $(PIC) -MD -MP \
		-c -o $@ $<

COMPILE = $(call say,CC)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(WERROR) \
	$(EXTRA_CFLAGS) -MD -MP -c -o $@ $<

$(B)/%.o: %.c $(B)/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

# Files that are part of a program: proto/base/embed.h.
$(B)/server/gateway/ui.o $(B)/lto/server/gateway/ui.o: $(wildcard server/gateway/ui/*)
$(B)/client/ctl/completion.o: $(wildcard client/ctl/shells/*)

# For pawld only: each test would need as long for its link.
$(B)/lto/%.o: %.c $(B)/flags $(B)/lto/flags | $(GEN_H)
	@mkdir -p $(@D)
	$(COMPILE)

$(B)/lto/%.o: EXTRA_CFLAGS = $(LTO)
$(B)/proto/%.o $(B)/client/%.o: EXTRA_CFLAGS = $(PIC)

# Folders have files of the same name: q adds them all, r would keep the last.
%.a:
	@rm -f $@
	$(call say,AR)$(AR) qcs $@ $^

LINK = $(call say,LD)$(CC) $(CFLAGS) $(LDFLAGS_ALL) -o $@ $^ $(PKG_LIBS)

-include $(shell find $(B) -type f -name '*.d' 2>/dev/null)
