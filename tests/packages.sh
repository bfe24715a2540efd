# Sourced by ./test --all. Installs the Debian packages that the full tier needs.

# ZooKeeper and its clients, Kerberos, the databases that the tests start, the shells for the completion tests,
# and openssl for the files of real authorities.
packages=(zookeeper zookeeper-bin libzookeeper-mt-dev python3-kazoo gcc libc6-dev default-jdk-headless
  libcurator-recipes-java libcurator-framework-java libcurator-client-java libcurator-discovery-java
  python3-pure-sasl python3-kerberos krb5-kdc krb5-admin-server krb5-user
  postgresql pgbouncer mariadb-server redis-server zsh fish openssl)
installing=

install_packages() {
  local as=()
  [ "$(id -u)" -eq 0 ] || as=(sudo)
  # RUNLEVEL=1 prevents the packages from starting their servers.
  "${as[@]}" apt-get update -q &&
    "${as[@]}" env RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive \
      apt-get install -y -q -o DPkg::Lock::Timeout=300 "${packages[@]}"
}

# Installs missing packages in the background.
begin_installation() {
  local present
  present=$(dpkg-query -W -f '${db:Status-Status}\n' "${packages[@]}" 2>/dev/null | grep -cx installed)
  [ "$present" -ne ${#packages[@]} ] || return 0
  command -v apt-get >/dev/null || refuse "The full tier needs these Debian packages: ${packages[*]}" \
    "Run it on Debian or Ubuntu, or in a container with one of them. ./test needs only the .NET SDK and Python."
  [ "$(id -u)" -eq 0 ] || sudo -v || refuse "The full tier needs these packages: sudo apt-get install ${packages[*]}"
  echo "Installing the packages for the tests: ${packages[*]}"
  install_packages >"$results/apt" 2>&1 </dev/null &
  installing=$!
}

finish_installation() {
  [ -z "$installing" ] || wait "$installing" ||
    refuse "$(tail -n 20 "$results/apt")" "These packages could not be installed: ${packages[*]}"
}
