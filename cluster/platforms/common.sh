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

# Fails with the error in a response of Hetzner's APIs. curl has already reported all other errors.
fail_with_response() {
    printf '%s' "$1" | jq -r '.error // empty | "\(.code): \(.message)"' >&2 2>/dev/null || true
    exit 1
}

if [ -r "$TRIAD_CREDENTIALS" ]; then
    set -a
    # shellcheck disable=SC1090
    . "$TRIAD_CREDENTIALS"
    set +a
elif [ -e "$TRIAD_CREDENTIALS" ] && [ -n "${TRIAD_CHECK:-}" ]; then
    fail "the service can't read $TRIAD_CREDENTIALS: chown $(id -un): $TRIAD_CREDENTIALS"
fi
