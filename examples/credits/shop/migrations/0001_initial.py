from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True

    dependencies = []

    operations = [
        migrations.CreateModel(
            name="Customer",
            fields=[
                ("name", models.SlugField(primary_key=True, serialize=False)),
            ],
        ),
        migrations.CreateModel(
            name="Job",
            fields=[
                ("id", models.CharField(max_length=100, primary_key=True, serialize=False)),
                ("text", models.TextField()),
                ("started", models.DateTimeField(auto_now_add=True)),
                ("result", models.TextField(null=True)),
                ("cost", models.BigIntegerField(null=True)),
            ],
        ),
    ]
