#!/bin/sh
# Stands before rclone in the checks of archives.py, which links it into the directory that has the files below.
#
#   calls       gets a line for each call, which ends with the member that has made it
#   downloads   gets the name of each file that a tool, and not a member, asks for
#   hold        a call waits while it matches this pattern
#   fault       a call fails if it matches this pattern
#   unreadable  the files with these names are listed, but their downloads break off
#   write-once  if it exists, no file is replaced
here=${0%/*}
call="$* by ${MEMBER_NAME:-a tool}"
for last; do :; done

matches() { [ -s "$here/$1" ] && echo "$call" | grep -qEf "$here/$1"; }
refuse() { echo "$1" >&2; exit 5; }

echo "$call" >>"$here/calls"
pauses=0
while matches hold; do
    [ $((pauses += 1)) -lt 3000 ] || refuse "the store hangs"
    sleep 0.1
done
if matches fault; then refuse "the store is down"; fi

case $call in
"copyto store:"*)
    [ -n "$MEMBER_NAME" ] || echo "${2##*/}" >>"$here/downloads"
    if grep -qxF "${2##*/}" "$here/unreadable"; then refuse "Failed to copyto: unexpected EOF"; fi
    ;;
"copy store:"*)
    [ -n "$MEMBER_NAME" ] || cat "$last" >>"$here/downloads"
    if grep -qxFf "$here/unreadable" "$last"; then
        readable=$(grep -vxFf "$here/unreadable" "$last")
        echo "$readable" >"$last"
        "$here/real-rclone" "$@"
        refuse "a file is not available"
    fi
    ;;
*--ignore-existing*) ;;
copyto* | touch*)
    if [ -e "$here/write-once" ] && [ -e "$here/bucket/${last#store:}" ]; then refuse "the file is locked"; fi
    ;;
esac
exec "$here/real-rclone" "$@"
