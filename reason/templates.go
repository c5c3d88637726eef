package reason

var templates = []Reason{}
