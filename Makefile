# Installs and packages kvd and kvctl (docs/guides/installing.md).
PREFIX = /usr/local
# TLS=no builds without OpenSSL.
TLS = yes
# With PROGRAMS=DIRECTORY nothing is built: the programs in it are taken.
PROGRAMS =
DIST = dist

programs = $(or $(PROGRAMS),.build/release)
build = $(if $(PROGRAMS),true,swift build -c release $(if $(filter no,$(TLS)),,--traits TLS) --product $(1))

.PHONY: all install uninstall deb archive
.NOTPARALLEL:

# kvctl depends on kvd, so its own modules compile while kvd's do.
all:
	$(call build,kvctl)
	$(call build,kvd)

# Builds only when there are no programs yet: under sudo the toolchain is seldom on the PATH.
install:
	test -x "$(programs)/kvd" -a -x "$(programs)/kvctl" || $(MAKE) all
	DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/install "$(programs)"

uninstall:
	DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/install --remove

deb: all
	packaging/make-deb "$(programs)" "$(DIST)"

archive:
	CORACLE_STATIC=1 $(MAKE) all
	packaging/make-archive "$(programs)" "$(DIST)"
