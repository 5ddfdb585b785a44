from django.db import migrations

MAIL = 'CREATE TABLE shop_mail (id integer PRIMARY KEY, "to" text, subject text, body text, state text)'
COUNTER = "CREATE TABLE shop_counter (id integer PRIMARY KEY, value integer)"
CLICK = "CREATE TABLE shop_click (id integer PRIMARY KEY, counter_id integer)"


class Migration(migrations.Migration):
    operations = [migrations.RunSQL([MAIL, COUNTER, CLICK])]
