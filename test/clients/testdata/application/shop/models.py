from django.db import models


class Mail(models.Model):
    to = models.TextField(default="ann@example.com")
    subject = models.TextField()
    body = models.TextField()
    state = models.TextField(default="due")


class Counter(models.Model):
    value = models.IntegerField(default=0)


class Click(models.Model):
    counter = models.ForeignKey(Counter, models.CASCADE)
