"""Statistics of all nodes that belong together.

A topic's leader shows its counts, and leaderships move between nodes by themselves.
"""


def topics_of(answer):
    return answer["topics"] or []


def answers(read, topics=topics_of):
    """`read()` gives an answer of `/stats` of each node.

    If a topic's leader changed meanwhile, its counts would be there twice or not at all.
    """

    def counting(read):
        """Which node shows the counts of which topic."""
        shown = ((node, topic) for node, answer in enumerate(read) for topic in topics(answer))
        return {(node, topic["topic_name"]) for node, topic in shown if topic["message_count"]}

    before = read()
    while True:
        after = read()
        if counting(before) == counting(after):
            return after
        before = after
