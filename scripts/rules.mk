# How pawl is compiled; a part of the Makefile.

# ---- libraries ---------------------------------------------------------------
# What is missing: `make check` installs it, as `make demo` does; other targets say
# so in one line, instead of a page of errors.
GOALS := $(or $(MAKECMDGOALS),all)
SELF_SUFFICIENT := bench clean coverage demo deps dist format hazards help lint
ifneq ($(filter-out $(SELF_SUFFICIENT),$(GOALS)),)
TESTS_WANTED := $(if $(filter check%,$(GOALS)),--test)
missing = $(if $(shell pkg-config --exists $(PKGS) $(CTL_PKGS) \
	$(if $(TESTS_WANTED),check) && \
	$(CC) -E -include http_parser.h -xc /dev/null 2>&1 >/dev/null && \
	command -v protoc-c),,yes)
ifneq ($(and $(TESTS_WANTED),$(missing)),)
INSTALLED := $(shell scripts/deps --test >&2)
endif
ifneq ($(missing),)
$(error $(shell scripts/deps --dry-run $(TESTS_WANTED)))
endif
endif

ifndef PKG_LIBS
PKG_CFLAGS := $(shell pkg-config --cflags $(PKGS) 2>/dev/null)
PKG_LIBS := $(shell pkg-config --libs $(PKGS) 2>/dev/null) -lpthread
endif
ifndef CHECK_LIBS
CHECK_CFLAGS := $(shell pkg-config --cflags check 2>/dev/null)
CHECK_LIBS := $(shell pkg-config --libs check 2>/dev/null)
endif
PKG_LIBS += $(HTTP_PARSER) -lcrypt -lresolv
LIBPAWL_LIBS := $(shell pkg-config --libs $(LIBPAWL_PKGS) 2>/dev/null) -lresolv
CTL_LIBS := $(shell pkg-config --libs $(CTL_PKGS) 2>/dev/null)

# ---- flags ------------------------------------------------------------------
WARN := -Wall -Wextra -Wconversion -Wshadow -Wstrict-prototypes \
	-Wmissing-prototypes -Wvla
CPPFLAGS_ALL := -D_GNU_SOURCE -DPAWL_VERSION=\"$(VERSION)\" \
	-I. -isystem $(B)/gen $(PKG_CFLAGS) $(CPPFLAGS)
CFLAGS_ALL := -std=c11 -fno-plt $(WARN) $(CFLAGS) $(SAN)
LDFLAGS_ALL := -Wl,--as-needed $(LDFLAGS) $(SAN)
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

$(B)/gen/%.pb-c.c $(B)/gen/%.pb-c.h: proto/%.proto
	@mkdir -p $(B)/gen
	$(call say,PROTOC)protoc-c -Iproto --c_out=$(B)/gen $<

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

LINK = $(call say,LD)$(CC) $(LDFLAGS_ALL) -o $@ $^ $(PKG_LIBS)

-include $(shell find $(B) -name '*.d' 2>/dev/null)
