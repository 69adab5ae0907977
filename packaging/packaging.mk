# Units for systemd, completion, packages and their tests; a part of the Makefile.

UNITDIR ?= $(PREFIX)/lib/systemd/system
SHAREDIR ?= $(PREFIX)/share
ZSHDIR ?= $(SHAREDIR)/zsh/site-functions

install: install-units install-completion

install-units:
	$(INSTALL) -d $(DESTDIR)$(UNITDIR)
	set -e; for unit in pawld.service pawl-backup.service pawl-backup.timer; do \
		sed 's|=/usr/bin/|=$(BINDIR)/|' packaging/systemd/$$unit >$(DESTDIR)$(UNITDIR)/$$unit; \
		chmod 644 $(DESTDIR)$(UNITDIR)/$$unit; done

install-completion:
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.bash \
		$(DESTDIR)$(SHAREDIR)/bash-completion/completions/pawlctl
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.zsh $(DESTDIR)$(ZSHDIR)/_pawlctl
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.fish \
		$(DESTDIR)$(SHAREDIR)/fish/vendor_completions.d/pawlctl.fish

deb: ## Debian packages, in build/deb/
	@packaging/make-deb

check-deb: deb ## docs/install.md with the packages, under systemd in a bare Debian (needs root)
	@tests/packaging/test_deb.sh

check-image: $(PROGRAMS) ## the content of the container image, with the compose file (needs root)
	@B=$(B) tests/packaging/test_image.sh

.PHONY: check-deb check-image deb install-completion install-units
