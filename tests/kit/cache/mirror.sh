# Shell functions for the scripts that download packages of a Debian or Ubuntu release.

# origin_of SUITE prints the distribution of a suite.
origin_of() {
	case $1 in
	noble | resolute) echo Ubuntu ;;
	*) echo Debian ;;
	esac
}

# keyring_of SUITE prints the file with the keys that sign a suite.
keyring_of() {
	package=$(origin_of "$1" | tr DU du)-archive-keyring
	[ -e "/usr/share/keyrings/$package.gpg" ] || { echo "/usr/share/keyrings/$package.gpg is missing: install the keyring of $1" >&2; return 1; }
	echo "/usr/share/keyrings/$package.gpg"
}

# mirror_of SUITE prints PGHA_DEBIAN_MIRROR or PGHA_UBUNTU_MIRROR, else the host's mirror of that distribution, else the public one.
mirror_of() (
	if [ "$(origin_of "$1")" = Debian ]; then
		chosen=${PGHA_DEBIAN_MIRROR-} public=http://deb.debian.org/debian
	else
		chosen=${PGHA_UBUNTU_MIRROR-} public=http://archive.ubuntu.com/ubuntu
	fi
	# debootstrap cannot read a list of mirrors (mirror+file:), which cloud images use.
	own=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Identifier: Packages' "Origin: $(origin_of "$1")" |
		awk '$1 !~ /^mirror/ && $2 !~ /-/ && $3 == "main" { print $1; exit }')
	echo "${chosen:-${own:-$public}}"
)

# security_mirror prints the host's mirror of Debian's security updates, else the one beside Debian's main mirror.
security_mirror() (
	main=$(mirror_of stable)
	own=$(apt-get indextargets --format '$(REPO_URI)' 'Identifier: Packages' 'Label: Debian-Security' | awk '!/^mirror/ { print; exit }')
	echo "${own:-${main%/}-security}"
)

# mirror_settings prints the host's apt settings for access to a mirror. Its other settings, such as those of a container image, may
# empty the cache after each run.
mirror_settings() {
	apt-config dump Acquire | grep -Ev '::(IndexTargets|Changelogs|CompressionTypes)|""'
}
