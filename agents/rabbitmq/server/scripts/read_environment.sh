# shellcheck shell=sh
# Usage: read_environment.sh 'NAME...' FILE
# Evaluate FILE, which is rabbitmq-env.conf, as RabbitMQ does. Print the default host part of the node name, and then
# the values of RABBITMQ_NAME and NAME for each name. Every value ends with a NUL byte.
quorate_names=$1
cd "$HOME" || cd /
# shellcheck disable=SC2034  # The file may read it.
CONF_ENV_FILE_PHASE=rabbitmq-prelaunch
# shellcheck source=/dev/null
if [ -f "$2" ]; then . "$2" >/dev/null; fi
set +eu
unset IFS
case ${RABBITMQ_USE_LONGNAME:-$USE_LONGNAME} in
    1 | [Tt]rue | TRUE | [Yy]es | YES) host=$(hostname -f) ;;
    *) host=$(uname -n); host=${host%%.*} ;;
esac
printf '%s\0' "$host"
for name in $quorate_names; do
    eval "printf '%s\\0' \"\$RABBITMQ_$name\" \"\$$name\""
done
