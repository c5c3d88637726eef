package memberdir

// CheckSharedFiles checks only the files outside the nodes' directories.
func (f *DirectoryCheck) CheckSharedFiles() { f.checkSharedFiles() }
