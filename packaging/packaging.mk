# systemd units, shell completion, packages and their tests; included by the Makefile.

UNITDIR ?= $(PREFIX)/lib/systemd/system
SHAREDIR ?= $(PREFIX)/share
ZSHDIR ?= $(SHAREDIR)/zsh/site-functions

UNITS := pawld.service pawl-backup.service pawl-backup.timer
BASH_COMPLETION = $(SHAREDIR)/bash-completion/completions/pawlctl
ZSH_COMPLETION = $(ZSHDIR)/_pawlctl
FISH_COMPLETION = $(SHAREDIR)/fish/vendor_completions.d/pawlctl.fish

install: install-units install-completion
uninstall: uninstall-packaging

install-units:
	$(INSTALL) -d $(DESTDIR)$(UNITDIR)
	set -e; for unit in $(UNITS); do \
		sed 's|=/usr/bin/|=$(BINDIR)/|' packaging/systemd/$$unit >$(DESTDIR)$(UNITDIR)/$$unit; \
		chmod 644 $(DESTDIR)$(UNITDIR)/$$unit; done

install-completion:
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.bash $(DESTDIR)$(BASH_COMPLETION)
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.zsh $(DESTDIR)$(ZSH_COMPLETION)
	$(INSTALL) -D -m 644 client/ctl/shells/pawlctl.fish $(DESTDIR)$(FISH_COMPLETION)

uninstall-packaging:
	rm -f $(addprefix $(DESTDIR),$(UNITS:%=$(UNITDIR)/%) $(BASH_COMPLETION) \
		$(ZSH_COMPLETION) $(FISH_COMPLETION))

deb: ## build the Debian packages in build/deb/
	@packaging/make-deb

kubernetes-manifest: ## write packaging/kubernetes/pawl.yaml from the Helm chart (needs helm)
	@manifest=$$(PATH=$$PATH:$(CURDIR)/build/kubernetes/bin packaging/kubernetes/make-manifest) && \
		printf '%s\n' "$$manifest" >packaging/kubernetes/pawl.yaml

check-deb: ## test docs/install.md with the packages, under systemd on minimal Debian (needs root)
	@scripts/deps --deb
	@packaging/make-deb
	@tests/packaging/test_deb.sh

check-image: $(PROGRAMS) ## test the contents of the container image with the compose file (needs root)
	@B=$(B) tests/packaging/test_image.sh

check-flags: ## build and link both libraries with the packaging flags of Ubuntu and Fedora
	+@B=$(B) tests/packaging/test_flags.sh

check-publish: ## set different public names in a copy of the sources, and build its packages
	@scripts/deps --publish
	@tests/packaging/test_publish.sh

.PHONY: check-deb check-flags check-image check-publish deb install-completion \
	install-units kubernetes-manifest uninstall-packaging
