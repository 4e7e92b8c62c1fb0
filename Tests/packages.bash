# packages.bash: what the tests need besides Swift. Sourced by Tests/install, Tests/run and Tests/lint.
# shellcheck shell=bash disable=SC2034

# shellcheck source=cluster/packages.bash
. cluster/packages.bash

# PROGRAM, or PROGRAM=PACKAGE if the Debian package has another name.
forUnitTests=(ip=iproute2 nft=nftables curl openssl ps=procps python3 cc=gcc man=man-db mandoc zsh fish
    /usr/share/doc/libyaml-0-2=libyaml-0-2)
forSystemTests=(haproxy nginx wrk jq nghttp=nghttp2-client hey pebble ab=apache2-utils chromium nm=binutils redis-server
    systemd-nspawn=systemd-container node=nodejs php=php-cli /usr/sbin/apache2=apache2-bin /usr/share/tomcat10=tomcat10-user
    /usr/share/doc/libisal2=libisal2 dnsmasq=dnsmasq-base bird=bird2 conntrack iptables
    named=bind9 nsupdate=bind9-dnsutils lexicon /usr/share/doc/python3-dnspython=python3-dnspython
    /usr/share/doc/python3-venv=python3-venv shellcheck apprise /usr/share/doc/php-fpm=php-fpm)
forSlowTests=(lintian rpmbuild=rpm rpmlint logrotate setfacl=acl prometheus prometheus-haproxy-exporter slapd
    postfix dovecot=dovecot-imapd ansible-playbook=ansible-core
    pg_ctlcluster=postgresql etcd=etcd-server mariadbd=mariadb-server rsync lsof socat sshd=openssh-server ssh=openssh-client
    /usr/lib/nginx/modules/ngx_stream_module.so=libnginx-mod-stream /usr/bin/django-admin=python3-django
    /usr/bin/gunicorn=gunicorn /usr/share/doc/libapache2-mod-php=libapache2-mod-php rsyslogd=rsyslog
    qemu-aarch64=qemu-user /usr/share/wordpress=wordpress /usr/share/doc/php-mysql=php-mysql
    /usr/share/doc/wordpress-theme-twentytwentythree=wordpress-theme-twentytwentythree)
# PROGRAM=VERSION. Each is installed into .build/PROGRAM.
pageLinter=biome=2.4.10
fromConda=("$pageLinter" oauth2-proxy=7.15.1 traefik=3.7.1 docker-compose=5.5.1)

# An ordinary user's PATH may lack the system's programs.
PATH=$PATH:/usr/sbin:/sbin
# The pinned versions come first: a distribution's docker-compose may be too old.
for package in "${fromConda[@]}"; do PATH=$PWD/.build/${package%=*}/bin:$PATH; done

venv=.build/venv
# Without cached bytecode each call of the AWS client takes seconds.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$PWD/.build/pycache

# Creates the virtual environment, unless it has the pinned versions already.
install_python_packages() (
    local pinned=Tests/System/requirements.txt python=/usr/bin/python3
    local suits='import ensurepip, sys; sys.exit(sys.version_info < (3, 11))'
    # Tests/lint and Tests/run may run at once.
    exec 9<$pinned
    flock 9
    ! cmp -s $pinned $venv/requirements.txt || return 0
    # A distribution's Python is built with profile-guided optimization. One from pyenv needs up to half as much CPU time again.
    $python -c "$suits" 2>/dev/null || python=python3
    $python -c "$suits" 2>/dev/null || fail "needs Python 3.11 or later with venv (on Debian and Ubuntu: python3-venv)"
    echo "installing $pinned into $venv" >&2
    $python -m venv --clear $venv
    $venv/bin/pip --quiet --disable-pip-version-check install --no-cache-dir --no-compile --requirement $pinned
    cp $pinned $venv
)
