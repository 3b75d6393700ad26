"""Static website hosting: the website endpoint, redirects and error pages."""
