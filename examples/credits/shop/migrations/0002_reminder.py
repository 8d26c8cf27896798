from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]

    operations = [
        migrations.CreateModel(
            name="Reminder",
            fields=[
                ("id", models.CharField(max_length=100, primary_key=True, serialize=False)),
                ("customer", models.SlugField()),
                ("text", models.TextField()),
            ],
        ),
    ]
