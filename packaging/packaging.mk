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

ARCHS ?= x86_64 aarch64
tarballs: ## build the static programs for any Linux in build/tarballs/ (on Debian 12 or 13); ARCHS=x86_64 selects one
	@set -e; for arch in $(ARCHS); do packaging/tarball/make-tarball $$arch; done
	@diff -rq build/portable/$(firstword $(ARCHS))/sources build/portable/$(lastword $(ARCHS))/sources || \
		{ echo "the architectures have different versions of a library; try again later" >&2; exit 1; }

deb: ## build the Debian packages in build/deb/
	@packaging/make-deb

kubernetes-manifest: ## write packaging/kubernetes/pawl.yaml from the Helm chart (needs helm)
	@manifest=$$(PATH=$$PATH:$(CURDIR)/build/kubernetes/bin packaging/kubernetes/make-manifest) && \
		printf '%s\n' "$$manifest" >packaging/kubernetes/pawl.yaml

check-tarballs: tarballs ## test the tarballs with BusyBox, on old and new Debian, and together under QEMU (needs root)
	@scripts/deps --tarballs
	@tests/packaging/test_tarball.sh
	@tests/packaging/test_etcd_layout.sh
	@tests/packaging/test_architectures.sh

check-power-cut: tarballs ## kill a virtual machine under the tarball's pawld, and check that no acknowledged write is lost
	@scripts/deps --power-cut
	@tests/packaging/test_power_cut.sh

check-tarball-e2e: export TMPDIR ?= $(TEST_TMPDIR)
check-tarball-e2e: e2e-programs ## run the end-to-end tests with this machine's tarball; DIR is optional
	@scripts/deps --e2e
	@packaging/tarball/make-tarball $$(uname -m)
	@B=$(B) tests/packaging/run-e2e build/tarballs/pawl-$(VERSION)-linux-$$(uname -m).tar.gz \
		$(E2E_JOBS) $(call selected,$(E2E_TESTS))

check-deb: ## test docs/deploy/install.md with the packages, under systemd on minimal Debian (needs root)
	@scripts/deps --deb
	@packaging/make-deb
	@tests/packaging/test_install.sh deb

check-image: $(PROGRAMS) ## test the contents of the container image with the compose file (needs root)
	@B=$(B) tests/packaging/test_image.sh

check-channels: tarballs ## test the tarballs under systemd, as an image and as wheels, and rehearse a release (needs root)
	@scripts/deps --channels
	@tests/packaging/test_install.sh tarball
	@B=. TARBALL=build/tarballs/pawl-$(VERSION)-linux-$$(uname -m).tar.gz tests/packaging/test_image.sh
	@tests/packaging/test_wheels.sh
	@tests/packaging/test_release.sh

check-flags: ## build and link both libraries with the packaging flags of Ubuntu and Fedora
	+@B=$(B) tests/packaging/test_flags.sh

check-publish: ## set different public names in a copy of the sources, and build its packages
	@scripts/deps --publish
	@tests/packaging/test_publish.sh

.PHONY: check-power-cut check-tarball-e2e check-tarballs
.PHONY: check-channels check-deb check-flags check-image check-publish deb install-completion \
	install-units kubernetes-manifest tarballs uninstall-packaging
