"""Simulates clusters that begin with empty disks, whose volumes go missing and come back."""
