"""GitHub, GitLab and Gitea, through their REST interfaces."""
