module library_go

go 1.19
