dnl configure checks the tools and libraries, and writes config.mk. The Makefile reads
dnl that file if it exists. `autoconf` creates configure, which is not kept in git.
AC_PREREQ([2.71])
AC_INIT([pawl], m4_normalize(m4_include([VERSION])))
AC_CONFIG_SRCDIR([raft/raft.h])

dnl autoconf accepts all of its standard options. Those that the Makefile cannot honour are
dnl rejected here, and those that have no effect cause a warning.
AS_IF([test -n "${program_prefix#NONE}${program_suffix#NONE}${program_transform_name#s,x,x,}"],
    [AC_MSG_ERROR([--program-prefix, --program-suffix and --program-transform-name are not supported])])
AS_IF([test "$enable_static" = no || test "$enable_shared" = no],
    [AC_MSG_ERROR([--disable-static and --disable-shared are not supported; delete the unwanted libraries after make install])])
AS_CASE([$sysconfdir], ['${prefix}/etc' | /etc], [],
    [AC_MSG_ERROR([--sysconfdir can only be /etc, because the systemd units use /etc/pawl])])
AS_CASE([$localstatedir], ['${prefix}/var' | /var], [],
    [AC_MSG_ERROR([--localstatedir can only be /var, because the systemd units use /var/lib/pawl])])
dnl The default of each directory begins with a variable, and a given value with a slash.
m4_foreach_w([unused], [sbindir libexecdir sharedstatedir runstatedir infodir localedir
        htmldir dvidir pdfdir psdir],
    [AS_CASE([$]unused, [/*], [AC_MSG_WARN([--]unused[ has no effect: pawl installs nothing there])])
])

dnl Flags that were not given become comments in config.mk, so that the defaults of
dnl the Makefile apply and not those of autoconf.
AS_IF([test -z "${CFLAGS+set}"], [no_cflags='# '])
AS_IF([test -z "${LDFLAGS+set}"], [no_ldflags='# '])
AC_SUBST([no_cflags])
AC_SUBST([no_ldflags])

dnl As for make, a compiler that scripts/deps has installed comes before the system's.
PATH=$(cd "$srcdir" && pwd)/build/tools/bin:$PATH
AC_PROG_CC
AC_CHECK_TOOL([AR], [ar])
AC_CHECK_TOOL([OBJCOPY], [objcopy])
AC_ARG_VAR([PKG_CONFIG], [the program pkg-config])
AC_ARG_VAR([PKG_CONFIG_PATH], [more directories with files for pkg-config])
AC_ARG_VAR([PROTOC], [the program protoc])
AC_ARG_VAR([HTTP_PARSER], [llhttp (the default, if the system has it) or http-parser])
AC_CHECK_TOOL([PKG_CONFIG], [pkg-config], [pkg-config])

export CC CPPFLAGS PKG_CONFIG PKG_CONFIG_PATH PROTOC HTTP_PARSER
compiler_error=$("$srcdir/scripts/check-compiler") || AC_MSG_ERROR([$compiler_error])
AS_IF(["$srcdir/scripts/check-libraries" --verbose >&AS_MESSAGE_FD], [],
    [AC_MSG_ERROR([libraries or tools are missing or too old; on Debian, run scripts/deps.
If the libraries of your distribution are too old, use scripts/conda-make; see docs/start/building.md])])
AS_IF(["$srcdir/scripts/check-libraries" --test >&AS_MESSAGE_FD], [],
    [AC_MSG_WARN([only the tests need this])])

AC_CONFIG_FILES([config.mk])
dnl A directory outside the sources also needs a Makefile.
AS_IF([test ! -f raft/raft.h], [AC_CONFIG_FILES([Makefile:scripts/forward.mk.in])])
AC_OUTPUT
