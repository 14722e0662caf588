"""Tests a submission before its review: it runs the check on old and new files, and the acceptance command.

examiner.py is the driver, and chooses the runs, with invalid_files.py for those that show what the check reads.
checker.py makes each run, and policy/ turns the results into findings.
"""
