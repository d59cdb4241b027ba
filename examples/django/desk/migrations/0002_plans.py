from django.db import migrations, models
from storybus_client import StoryOutbox

stories = StoryOutbox({"system_id": "demo-ncs", "system_type": "ncs"})


class Migration(migrations.Migration):
    dependencies = [("desk", "0001_initial")]
    operations = [
        migrations.CreateModel(
            name="Plan",
            fields=[
                ("slug", models.TextField(primary_key=True, serialize=False)),
                ("headline", models.TextField()),
                ("pictures", models.JSONField(default=list)),
                ("is_killed", models.BooleanField(default=False)),
            ],
        ),
        migrations.RunPython(lambda _, editor: stories.create_table(editor.connection)),
    ]
