module swoosh

go 1.21
