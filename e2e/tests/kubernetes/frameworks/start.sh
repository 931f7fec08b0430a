#!/bin/sh
# Starts one container of the test, from the folder that build.sh has filled. Usage: start.sh shop|customer|billing WORKERS
set -eu
cd "$(dirname "$0")"
case $1 in
shop) exec ../java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -jar ../shop/app.jar --shop.consume=false ;;
customer) exec venv/bin/python customer.py ../input.jsonl >>../results.jsonl ;;
billing)
    export HOME=/tmp
    # The long timeout keeps gunicorn from replacing a worker that a loaded machine has only delayed.
    exec venv/bin/python -m gunicorn --preload --workers "$2" --timeout 300 --bind 127.0.0.1:8000 billing:app >>../handled.jsonl
    ;;
*) echo "unknown container $1" >&2 && exit 2 ;;
esac
