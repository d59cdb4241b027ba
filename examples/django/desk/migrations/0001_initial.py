from django.db import migrations, models
from storybus_client import Inbox


class Migration(migrations.Migration):
    initial = True
    operations = [
        migrations.CreateModel(
            name="Story",
            fields=[
                ("story_id", models.TextField(primary_key=True, serialize=False)),
                ("headline", models.TextField()),
            ],
        ),
        migrations.RunPython(lambda _, editor: Inbox("any").create_table(editor.connection)),
    ]
