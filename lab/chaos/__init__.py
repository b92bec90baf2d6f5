"""The chaos runner: scenarios, and their execution against a lab under recorded client load."""
