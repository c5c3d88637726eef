package reason

var admins = []Reason{}
