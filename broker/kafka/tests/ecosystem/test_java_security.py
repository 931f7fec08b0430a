"""Kafka's ACL tool and console clients over SASL."""

import re

from helpers import start_secure
from programs import TOOLS, kafka, properties, run


def test_acls_let_a_user_produce_and_consume(tmp_path, name):
    with start_secure(tmp_path / "data") as cluster:

        def tool(main, user, token, arguments, text=""):
            module = "org.apache.kafka.common.security.scram.ScramLoginModule"
            config = {
                "security.protocol": "SASL_SSL",
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": cluster.ca,
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.jaas.config": f'{module} required username="{user}" password="{token}";',
            }
            common = ["--bootstrap-server", cluster.kafka, "--command-config", properties(tmp_path / user, config)]
            return run(kafka(f"{TOOLS}.{main}", *common, *arguments.split()), text)

        def acls(arguments):
            return tool("AclCommand", "admin", cluster.token, arguments)

        cluster.create(name)
        token = cluster.user("app")
        roles = f"--allow-principal User:app --producer --idempotent --consumer --topic {name} --group {name}"
        acls(f"--add {roles}")
        listed = sorted(re.findall(r"operation=(\w+)", acls("--list")))
        assert listed == ["CREATE", "DESCRIBE", "IDEMPOTENT_WRITE", "READ", "READ", "WRITE"]
        tool("ConsoleProducer", "app", token, f"--topic {name}", "one\n")
        reading = f"--topic {name} --group {name} --from-beginning --max-messages 1"
        assert "one\n" in tool("consumer.ConsoleConsumer", "app", token, reading)
        acls(f"--remove --force {roles}")
        assert "operation=" not in acls("--list")
