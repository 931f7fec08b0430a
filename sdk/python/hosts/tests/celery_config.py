"""Lets Celery use a folder as its broker."""

import os

broker_url = "filesystem://"
broker_transport_options = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], os.environ["FOLDER"])
broker_transport_options["polling_interval"] = 0.1
worker_enable_remote_control = False
