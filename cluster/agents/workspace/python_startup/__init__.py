"""Is the folder that workspaces have on their ``PYTHONPATH``.

Every Python interpreter of the user imports from this folder, so it contains only the module ``sitecustomize``.
"""
