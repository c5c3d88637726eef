# Reads a tar archive, and puts its directory "state" on the volume. It ignores all else, such as "offline".
set -eu
if [ -e state ]; then
	echo 'The volume has the directory "state" already. Nothing was loaded.' >&2
	exit 2
fi
rm -rf loading
mkdir loading
tar -x -C loading state
sync -f loading
mv loading/state .
rmdir loading
sync .
