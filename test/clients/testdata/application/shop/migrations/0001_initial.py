from django.db import migrations

MAIL = 'CREATE TABLE shop_mail (id integer PRIMARY KEY, "to" text, subject text, body text, state text)'


class Migration(migrations.Migration):
    operations = [migrations.RunSQL(MAIL)]
