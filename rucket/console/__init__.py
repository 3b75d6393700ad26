"""The web console.

The console has no permissions and no data of its own. It sends signed requests to the S3, IAM and
admin APIs as the signed-in user, using the IP address of that user's browser.
"""
