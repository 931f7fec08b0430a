"""What each operation costs: a table of counts for one build, and a paired comparison of two builds."""
