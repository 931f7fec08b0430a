"""Keeps a Celery worker with kombu 5.7.0 running when a poll fails. The SQS guide quotes it."""

from kombu.transport.SQS import Channel

on_messages_ready = Channel._on_messages_ready
Channel._on_messages_ready = lambda self, url, queue, result: on_messages_ready(self, url, queue, result or {})
