package reason

var trail = []Reason{}
