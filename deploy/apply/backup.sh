# Runs in a container, and makes a backup in the folder $1 whenever there is none since the last 03:00 UTC.
trap 'kill $! 2> /dev/null; wait; exit' TERM
while :; do
    due=$((($(date +%s) - 10800) / 86400 * 86400 + 10800))
    if [ "$(date -r "$1.finished" +%s 2> /dev/null || echo 0)" -lt "$due" ]; then
        swoosh snapshot save "$1/" --keep 14 --key /run/secrets/backup.pem &
        wait $! && touch "$1.finished"
    fi
    sleep 300 &
    wait $!
done
