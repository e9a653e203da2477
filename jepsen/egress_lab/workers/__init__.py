"""`./dev egress --only workers`: unchanged applications on `bessemer worker`."""
