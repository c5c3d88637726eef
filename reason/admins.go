package reason

// Refusals that concern the admins and the secrets of an operator's service. They are never on the log.
const (
	AdminRoleMissing Code = 1600
	UnknownAdmin     Code = 1601
	AdminExists      Code = 1602
	LastAdmin        Code = 1603
	SecretKeyMissing Code = 1604
)

var admins = []Reason{
	{AdminRoleMissing, "admin-role-missing", "The admin lacks the role that this request needs. An admin with the role admins can grant it."},
	{UnknownAdmin, "unknown-admin", "The service has no admin of this name."},
	{AdminExists, "admin-exists", "The service already has an admin of this name."},
	{LastAdmin, "last-admin", "The change would leave nobody with the role admins. Add another admin first."},
	{SecretKeyMissing, "secret-key-missing", "An instance of the service lacks a key that encrypts the secrets in the database. Copy the key file to it."},
}
