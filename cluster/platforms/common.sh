# shellcheck shell=sh
# Functions for the platform scripts in this directory. Including this file also exports the credentials.

fail() { printf '%s\n' "$*" >&2 && exit 1; }

needs_programs() {
    for program; do command -v "$program" >/dev/null || fail "$program is not installed, or not in the service's PATH"; done
}

needs_settings() {
    for setting; do
        eval "[ -n \"\${$setting:-}\" ]" || fail "$setting is not set: add it to $TRIAD_CREDENTIALS, and let the service read that file"
    done
}

mac_address() { ip -brief link show dev "$TRIAD_INTERFACE" | awk '{ print $3 } END { exit !NR }'; }

# Prints the input lines that begin with the address $1, in any spelling, or with a network that contains it.
containing() {
    awk -v address="$1" '
        function bits(text,    size, part, count, i, j, value, all, hasGap) {
            size = text ~ /:/ ? 16 : 8
            count = split(tolower(text), part, /[:.]/)
            for (i = 1; i <= count; i++) {
                if (part[i] == "" && !hasGap++) for (j = 0; j < (8 - count) * 16; j++) all = all "0"
                value = 0
                for (j = 1; j <= length(part[i]); j++)
                    value = value * (size == 16 ? 16 : 10) + index("123456789abcdef", substr(part[i], j, 1))
                for (j = size - 1; j >= 0; j--) all = all "" int(value / 2 ^ j) % 2
            }
            return all
        }
        BEGIN { wanted = bits(address) }
        {
            prefix = split($1, network, "/") == 2 ? network[2] : 128
            found = bits(network[1])
            if (length(found) == length(wanted) && substr(found, 1, prefix) == substr(wanted, 1, prefix)) print
        }'
}

# Whether one of the addresses or networks in the lines of $1 contains the address $2.
contains() { [ -n "$(printf '%s\n' "$1" | containing "$2")" ]; }

# Prints the response from the URL $1. The other arguments go to curl.
request() {
    url=$1 && shift
    said=$(curl -sSf --connect-timeout 5 "$@" "$url" 2>&1) || fail "$url: $(echo "$said" | grep '^curl')"
    printf '%s\n' "$said" | tr -d '\r'
}

# Fails unless $2, the response from the API at $1, is JSON.
needs_json() { [ -n "$(printf '%s' "$2" | jq 'objects, arrays' 2>/dev/null)" ] || fail "$1 didn't respond with JSON: check the URL and any proxy"; }

# Fails with the error in a response of Hetzner's APIs. curl has already reported all other errors.
fail_with_response() {
    printf '%s' "$1" | jq -r '.error // .action.error // empty | "\(.code): \(.message)"' >&2 2>/dev/null || true
    exit 1
}

reject_credentials() {
    line=$(grep -nvE "^ *(#.*|(export )?[A-Za-z0-9_]+=('[^']*'|[[:alnum:]_./:+=@-]*) *)?\$" "$TRIAD_CREDENTIALS" | sed 's/:.*//;q')
    fail "can't load $TRIAD_CREDENTIALS${line:+, line $line}: write NAME='value', without spaces around =, and with Unix line endings"
}

if [ -r "$TRIAD_CREDENTIALS" ]; then
    ! grep -q "$(printf '\r')" "$TRIAD_CREDENTIALS" || reject_credentials
    # Discard the shell's own errors, because they quote the secret, and errors appear in the status.
    exec 3>&2
    trap 'reject_credentials 2>&3' EXIT
    set -a
    # shellcheck disable=SC1090
    . "$TRIAD_CREDENTIALS" >/dev/null 2>&1
    set +a
    trap - EXIT
    exec 3>&-
elif [ -e "$TRIAD_CREDENTIALS" ] && [ -n "${TRIAD_CHECK:-}" ]; then
    fail "the service can't read $TRIAD_CREDENTIALS: chown $(id -un): $TRIAD_CREDENTIALS"
fi
