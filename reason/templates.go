package reason

// Refusals of an operator's templates and inventory. They are never on the log.
const (
	TemplateInvalid  Code = 1660
	TemplateNotFound Code = 1661
	TemplateExists   Code = 1662
	TemplateInUse    Code = 1663
	InventoryInvalid Code = 1670
	NotInInventory   Code = 1671
	DeviceNameTaken  Code = 1672
)

var templates = []Reason{
	{TemplateInvalid, "template-invalid", "The template does not produce a certificate that the CA may sign. Fix the template or the inventory."},
	{TemplateNotFound, "template-not-found", "The CA has no template of this name. See quorate serve template list."},
	{TemplateExists, "template-exists", "A template of this name exists already. Update it, or choose another name."},
	{TemplateInUse, "template-in-use", "The template is built in, or devices or credentials use it."},
	{InventoryInvalid, "inventory-invalid", "A row of the inventory is not valid. Nothing was changed."},
	{NotInInventory, "not-in-inventory", "The inventory has no row for this device."},
	{DeviceNameTaken, "device-name-taken", "The name or address belongs to another device, or to the service itself."},
}
